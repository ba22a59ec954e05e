"""Runs Celery's own `apply_async`, and records the message instead of publishing it.

Routes, the task's defaults, signals and an overridden `apply_async` or `send_task` therefore apply as usual. Nothing
connects to the broker or the result backend, and neither the app nor the task is changed.
"""

from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any

from celery import Celery, Task, current_app
from celery.canvas import Signature

from .._errors import InvalidMessage
from .options import check_app, check_options, take_delay
from .overlay import Overlay
from .overrides import SKIP_ADVICE, SKIP_SETTING, EndlessRecursion, Request, calling_override, is_stub

# A test can also replace the method in Celery's own class.
_CELERY_SEND_TASK = Celery.send_task


@dataclass(frozen=True)
class Publication:
    body: object
    arguments: dict[str, Any]
    """The keyword arguments of Kombu's `Producer.publish`."""
    delay: timedelta | None


def record(request: Request) -> Publication:
    task, args, kwargs, options, _ = request
    signature = _as_signature(task)
    merged = options
    if isinstance(task, Signature):
        if not isinstance(args or (), (list, tuple)):
            raise TypeError("task args must be a list or tuple")
        given = {name: value for name, value in options.items() if value is not None}
        args, kwargs, merged = signature._merge(args, kwargs, given)
    check_options(merged)

    app = signature.app
    check_app(app)
    recorder = _Recorder(app, request)

    registered = app.tasks.get(signature.task)
    if registered is None:
        recorder.send_task(signature.task, args, kwargs, **merged)
    else:
        recorder.bind(registered).apply_async(args, kwargs, **merged)

    # Raised any earlier, it would reach the handlers and transactions of an overridden `apply_async`.
    if recorder.is_abandoned:
        raise EndlessRecursion
    if len(recorder.publications) != 1:
        count = len(recorder.publications)
        raise InvalidMessage(f"apply_async of {signature.task} sent {count} messages, not one")
    return recorder.publications[0]


def _as_signature(task: object) -> Any:
    if isinstance(task, str):
        return current_app.signature(task)
    if isinstance(task, Task):
        return task.signature()
    if not isinstance(task, Signature):
        raise TypeError(f"the task must be a Celery task, a signature or a name, not {type(task).__name__}")
    if task.subtask_type:
        raise InvalidMessage(f"a {task.subtask_type} cannot be enqueued; use link, or enqueue a task that starts it")
    return task


class _Recorder:
    def __init__(self, app: Any, request: Request) -> None:
        self.publications: list[Publication] = []
        self.is_abandoned = False
        self._request = request
        self._original = app
        self._delay: timedelta | None = None

        # With an AMQP transport, Celery would route a delayed task through the broker's delay exchanges.
        transport = SimpleNamespace(driver_type="outbox")
        connection = SimpleNamespace(_reraise_as_library_errors=nullcontext, transport=transport)
        self._producer = SimpleNamespace(publish=self._publish, connection=connection)
        self._app = Overlay(
            app,
            conf=Overlay(app.conf, task_always_eager=False, task_send_sent_event=False),
            backend=SimpleNamespace(on_task_call=lambda producer, task_id: None),
            producer_pool=SimpleNamespace(connections=self._producer),
            producer_or_acquire=lambda producer=None: nullcontext(self._producer),
            send_task=self.send_task,
        )

    def bind(self, task: Any) -> Any:
        """Returns a copy of the task that sends through this recorder. `copy.copy` would return the task itself."""
        bound = object.__new__(type(task))
        vars(bound).update(vars(task), _get_app=lambda: self._app)
        return bound

    def send_task(self, name: str, args: object = None, kwargs: object = None, **options: Any) -> Any:
        options["producer"] = self._producer
        earlier = len(self.publications)

        for override in self._overrides(name, args, kwargs, options):
            if self._original.conf.get(SKIP_SETTING):
                break

            with calling_override(self._request, name, options) as call:
                result = override(name, args, kwargs, **options)

            if call.is_repetition and call.handed_back is not None:
                self.is_abandoned = True
                return self._app.AsyncResult(call.handed_back["task_id"])

            count = len(self.publications) - earlier
            if count == 1:
                call.is_recorded = True
                return result
            if count > 1:
                raise InvalidMessage(f"send_task of {name} sent {count} messages, not one; {SKIP_ADVICE}")
            if call.handed_back is not None:
                return self._send_plain(name, args, kwargs, call.handed_back)
            if call.has_published or call.has_enqueued:
                raise InvalidMessage(f"send_task of {name} sent a task by another way; {SKIP_ADVICE}")
            # It has sent nothing, as a test's stub does.

        return self._send_plain(name, args, kwargs, options)

    def _overrides(
        self, name: str, args: object, kwargs: object, options: dict[str, Any]
    ) -> Iterator[Callable[..., Any]]:
        """The replacements of Celery's method, in the order in which Python looks for them."""
        assigned = vars(self._original).get("send_task")
        if assigned is not None and not is_stub(assigned, name, args, kwargs, **options):
            yield partial(self._send_through, assigned)

        method = self._original.__class__.send_task
        if method is not _CELERY_SEND_TASK and not is_stub(method, self._app, name, args, kwargs, **options):
            yield partial(self._send_by_method, method)

    def _send_plain(self, name: str, args: object, kwargs: object, options: dict[str, Any]) -> Any:
        self._delay = take_delay(options)
        return _CELERY_SEND_TASK(self._app, name, args, kwargs, **options)

    def _send_by_method(self, method: Any, /, *arguments: object, **options: Any) -> Any:
        """A subclass gets the delay, so it is only validated here. A wrapper in Celery's own class does not get it."""
        if method is Celery.send_task:
            self._delay = take_delay(options)
        else:
            take_delay(dict(options))
            self._delay = None
        return method(self._app, *arguments, **options)

    def _send_through(self, wrapper: Any, /, *arguments: object, **options: Any) -> Any:
        """A function that was assigned to the app calls the app itself. `ignore_result` keeps that from its backend."""
        self._delay = take_delay(options)
        result = wrapper(*arguments, **options | {"ignore_result": True})
        for publication in self.publications:
            publication.arguments["headers"]["ignore_result"] = options.get("ignore_result")
        return result

    def _publish(self, body: object, **arguments: Any) -> None:
        headers = arguments["headers"]
        is_sent_event = "task" not in headers
        if is_sent_event:
            return

        # An override of `send_task` can change or add a delay.
        delay = self._delay or take_delay({"eta": headers.get("eta")})
        self.publications.append(Publication(body, arguments | {"headers": headers | {"eta": None}}, delay))
