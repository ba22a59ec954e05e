"""Tracks what a replacement of an app's `send_task` does besides sending through the recorder."""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple
from uuid import uuid4

from celery import Celery
from celery.canvas import Signature
from celery.signals import after_task_publish

from .._errors import InvalidMessage
from .._script import T

SKIP_SETTING = "posthaste_skip_send_task"
SKIP_ADVICE = f"set app.conf.{SKIP_SETTING} = True to enqueue without the app's own send_task"
_MAX_DEPTH = 8


class EndlessRecursion(Exception):
    """Abandons a nested `enqueue_task` whose `send_task` would call it again without end."""


class Request(NamedTuple):
    """The arguments of an `enqueue_task`."""

    task: Any
    args: object
    kwargs: object
    options: dict[str, Any]
    target: tuple[object, ...]
    """The transaction, the outbox and the idempotency key."""

    @property
    def task_name(self) -> object:
        return getattr(self.task, "name", self.task)

    def describe(self) -> str:
        """A text, because a replacement can change the arguments in place."""
        task = dict(self.task) if isinstance(self.task, Signature) else self.task_name
        try:
            return repr((task, self.args or None, self.kwargs or None, self.options))
        except Exception:
            # With `argsrepr`, Celery needs no `repr`. Such a request equals no other, so the depth ends a recursion.
            return str(uuid4())


@dataclass
class OverrideCall:
    """What a replacement of `send_task` has done with one task."""

    task_name: str
    options: Mapping[str, Any]
    depth: int
    request: Request
    description: str
    """That of the request, before the replacement ran."""
    is_repetition: bool
    """Whether an enclosing call can take this task back."""
    handed_back: dict[str, Any] | None = None
    """The options to send, if the replacement has passed the task to `enqueue_task` again."""
    has_enqueued: bool = False
    has_published: bool = False
    """Whether Celery has published a task, to a recorder or to the broker."""
    has_returned: bool = False
    is_recorded: bool = False
    """Whether the replacement has returned after sending the task to the recorder."""

    def can_take_back(self, request: Request) -> bool:
        return request.task_name == self.task_name and self.handed_back is None


_current: ContextVar[OverrideCall | None] = ContextVar("posthaste_override_call", default=None)


@contextmanager
def calling_override(request: Request, task_name: str, options: Mapping[str, Any]) -> Iterator[OverrideCall]:
    outer = _current_call()
    depth = outer.depth + 1 if outer else 1
    is_repetition = outer is not None and outer.can_take_back(request)
    call = OverrideCall(task_name, options, depth, request, request.describe(), is_repetition)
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
        call.has_returned = True
        _current.reset(token)


def _current_call() -> OverrideCall | None:
    """An asyncio task that a replacement has started keeps the variable after the call."""
    call = _current.get()
    return None if call is None or call.is_recorded else call


def build_once(build: Callable[[Request], T], request: Request) -> T | str:
    """Builds a task's message. Returns only the task's id if an enclosing `enqueue_task` stores that task.

    A replacement can also enqueue a further task of the same name. Only an endless recursion shows that it does not.
    """
    call = _current_call()
    if call is None:
        return build(request)

    call.has_enqueued = True
    if not call.can_take_back(request):
        return build(request)

    is_passed_on = request.options.get("producer") is not None or call.has_returned
    if is_passed_on or _is_endless(call, request):
        return _take_back(call, request.options)

    try:
        return build(request)
    except EndlessRecursion:
        return _take_back(call, request.options)


def _is_endless(call: OverrideCall, request: Request) -> bool:
    # The first repetition can be a copy for another outbox. A recursion can open a transaction at each level.
    can_be_copy = not call.is_repetition and request.target != call.request.target
    return call.depth == _MAX_DEPTH or (not can_be_copy and request.describe() == call.description)


def _take_back(call: OverrideCall, options: Mapping[str, Any]) -> str:
    # The override may have made the enclosing call too. Only new headers are taken, so that no change applies twice.
    headers = {**(options.get("headers") or {}), **(call.options.get("headers") or {})}
    task_id = str(call.options.get("task_id") or uuid4())
    call.handed_back = {**call.options, "task_id": task_id, "headers": headers}
    return task_id


def is_stub(function: Any, /, *arguments: object, **options: object) -> bool:
    """Whether a function is a mock, or does not take the arguments that it would have to pass on."""
    if hasattr(function, "assert_not_called"):
        return not _is_spy(function)

    # Other callables need not be hashable.
    accepts = _accepts if inspect.isfunction(function) else _accepts.__wrapped__
    return not accepts(function, len(arguments), tuple(options))


@lru_cache(maxsize=64)
def _accepts(function: Any, argument_count: int, option_names: tuple[str, ...]) -> bool:
    try:
        inspect.signature(function, follow_wrapped=False).bind(*range(argument_count), **dict.fromkeys(option_names))
    except (TypeError, ValueError):
        return False
    return True


def _is_spy(mock: Any) -> bool:
    """Whether a mock of Celery's own method passes its calls to a function. With `autospec`, a mock is a function."""
    has_function = inspect.isfunction(getattr(mock, "side_effect", None))
    return has_function and mock is Celery.send_task and inspect.isfunction(mock)


def _note_publication(**details: object) -> None:
    call = _current.get()
    if call is not None:
        call.has_published = True


after_task_publish.connect(_note_publication)
