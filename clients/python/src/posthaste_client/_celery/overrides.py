"""Tracks what a replacement of an app's `send_task` does besides sending through the recorder."""

import inspect
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

from celery.signals import after_task_publish

from .._errors import InvalidMessage

SKIP_SETTING = "posthaste_skip_send_task"
SKIP_ADVICE = f"set app.conf.{SKIP_SETTING} = True to enqueue without the app's own send_task"
_MAX_DEPTH = 8


@dataclass
class OverrideCall:
    """What a replacement of `send_task` has done with one task."""

    task_name: str
    options: Mapping[str, Any]
    depth: int
    handed_back: dict[str, Any] | None = None
    """The options to send, if the replacement has passed the task to `enqueue_task` again."""
    has_enqueued_other: bool = False
    has_published: bool = False
    """Whether Celery has published a task, to a recorder or to the broker."""


_current: ContextVar[OverrideCall | None] = ContextVar("posthaste_override_call", default=None)


@contextmanager
def calling_override(task_name: str, options: Mapping[str, Any]) -> Iterator[OverrideCall]:
    outer = _current.get()
    call = OverrideCall(task_name, options, depth=outer.depth + 1 if outer else 1)
    if call.depth > _MAX_DEPTH:
        raise InvalidMessage(f"send_task and enqueue_task keep calling each other; {SKIP_ADVICE}")

    token = _current.set(call)
    try:
        yield call
    except Exception as error:
        # The application may catch its own exception, so the type must stay. Python 3.10 has no notes.
        if outer is None and SKIP_ADVICE not in str(error) and hasattr(error, "add_note"):
            error.add_note(f"if send_task cannot work with an outbox, {SKIP_ADVICE}")
        raise
    finally:
        _current.reset(token)


def take_back(task: Any, options: Mapping[str, Any]) -> str | None:
    """Returns the task's id if an enclosing `enqueue_task` has passed it to `send_task`, and will store it."""
    call = _current.get()
    if call is None:
        return None

    name = task if isinstance(task, str) else getattr(task, "name", None)
    if name != call.task_name or call.handed_back is not None:
        call.has_enqueued_other = True
        return None

    # The override may have made the enclosing call too. Only new headers are taken, so that no change applies twice.
    headers = {**(options.get("headers") or {}), **(call.options.get("headers") or {})}
    task_id = str(call.options.get("task_id") or uuid4())
    call.handed_back = {**call.options, "task_id": task_id, "headers": headers}
    return task_id


def is_stub(function: Any, *arguments: object, **options: object) -> bool:
    """Whether a function is a mock, or does not take the arguments that it would have to pass on."""
    if hasattr(function, "assert_not_called"):
        return True
    try:
        inspect.signature(function, follow_wrapped=False).bind(*arguments, **options)
    except (TypeError, ValueError):
        return True
    return False


def _note_publication(**details: object) -> None:
    call = _current.get()
    if call is not None:
        call.has_published = True


after_task_publish.connect(_note_publication)
