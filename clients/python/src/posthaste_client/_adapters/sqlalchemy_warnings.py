"""Logs the mistakes with SQLAlchemy that reorder or lose a message without an error."""

import sys
from collections.abc import Iterator
from itertools import islice
from types import FrameType
from typing import Any

from .._log import warn

# A listener gets a plain connection, so only the functions that call it reveal its event.
_LISTENER_CALLERS = {"_organize_states_for_save": "update", "_organize_states_for_delete": "delete"}
_MAX_LISTENER_DEPTH = 20
# These receive an exception as an argument. The last is Flask's.
_CLEANUP_FUNCTIONS = frozenset({"__exit__", "__aexit__", "do_teardown_appcontext"})


def warn_in_early_listener(connection: Any) -> None:
    """Warns once for each model and database connection."""
    for frame in islice(_callers(), _MAX_LISTENER_DEPTH):
        action = _LISTENER_CALLERS.get(frame.f_code.co_name)
        # A new object has no identity, and no concurrent writer.
        if action is None or not getattr(frame.f_locals.get("state"), "has_identity", False):
            continue

        model = frame.f_locals["state"].class_
        warned = connection.info.setdefault("posthaste_warned", set())
        if (model, action) not in warned:
            warned.add((model, action))
            text = "in before_%s of %s, no row lock orders concurrent events yet; enqueue in after_%s"
            warn(text, action, model.__name__, action)


def warn_if_dropped(session: Any, connection: Any, event_type: str) -> None:
    # `with session.begin()` always commits or rolls back.
    if session._trans_context_manager is session.get_transaction():
        return

    # `session.info` belongs to the application, which may copy or clear it.
    if not hasattr(session, "_posthaste_uncommitted"):
        session._posthaste_uncommitted = _Uncommitted(session)
    session._posthaste_uncommitted.add(session, connection, event_type)


class _Uncommitted:
    """The messages of a session that are neither committed nor rolled back."""

    def __init__(self, session: Any) -> None:
        from sqlalchemy import event

        # For each transaction or savepoint of the session, the type of its first message.
        self._event_types: dict[Any, str] = {}
        self._database_transaction: Any = None
        self._task: Any = None
        event.listen(session, "after_commit", self._committed)
        event.listen(session, "after_rollback", self._rolled_back)
        event.listen(session, "after_transaction_end", self._ended)

    def add(self, session: Any, connection: Any, event_type: str) -> None:
        self._event_types.setdefault(_innermost(session), event_type)
        self._database_transaction = _innermost(connection)
        if connection.dialect.is_async:
            self._task = sys.modules["asyncio"].current_task()

    def _committed(self, session: Any) -> None:
        if not session.in_nested_transaction():
            self._event_types.clear()

    def _rolled_back(self, session: Any) -> None:
        self._event_types.pop(_innermost(session), None)

    def _ended(self, session: Any, transaction: Any) -> None:
        event_type = self._event_types.pop(transaction, None)
        if transaction.parent is not None:
            if event_type is not None:
                self._event_types.setdefault(_innermost(session), event_type)
            return

        # A session that has joined its connection's transaction leaves that open.
        if event_type is not None and not self._database_transaction.is_active and not _is_handling_error(self._task):
            _warn_about_drop(event_type)
        self._database_transaction = self._task = None

    def __del__(self) -> None:
        for event_type in self._event_types.values():
            _warn_about_drop(event_type)


def _warn_about_drop(event_type: str) -> None:
    text = "a session ended without a commit or a rollback, and dropped the message %r; enqueue before the commit"
    warn(text, event_type)


def _innermost(owner: Any) -> Any:
    return owner.get_nested_transaction() or owner.get_transaction()


def _is_handling_error(task: Any) -> bool:
    """Whether an exception closes the session. An `AsyncSession` closes in a greenlet, and often in a further task."""
    from sqlalchemy.util.concurrency import await_only, in_greenlet

    if sys.exc_info()[1] is not None or (task is not None and in_greenlet() and await_only(_task_has_error())):
        return True

    cleanups = (frame for frame in [*_callers(), *_awaiting(task)] if frame.f_code.co_name in _CLEANUP_FUNCTIONS)
    return any(isinstance(value, BaseException) for frame in cleanups for value in frame.f_locals.values())


async def _task_has_error() -> bool:
    return sys.exc_info()[1] is not None


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        yield frame
        frame = frame.f_back


def _awaiting(task: Any) -> Iterator[FrameType]:
    coroutine = task and task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await
