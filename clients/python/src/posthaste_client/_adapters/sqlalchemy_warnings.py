"""Logs the mistakes with SQLAlchemy that lose a message without an error."""

import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain
from types import FrameType
from typing import Any, ParamSpec
from weakref import WeakKeyDictionary, WeakSet

from .._log import warn

_P = ParamSpec("_P")

# These receive an exception as an argument. The last is Flask's.
_CLEANUP_FUNCTIONS = frozenset({"__exit__", "__aexit__", "do_teardown_appcontext"})

# For each connection that the application has passed to sessions, the messages of those sessions.
_borrowers: WeakKeyDictionary[Any, WeakSet["_Uncommitted"]] = WeakKeyDictionary()


def never_failing(function: Callable[_P, None]) -> Callable[_P, None]:
    """Decorates each entry point, because the warnings read private attributes that SQLAlchemy may remove."""

    def guarded(*arguments: _P.args, **options: _P.kwargs) -> None:
        with suppress(Exception):
            function(*arguments, **options)

    return guarded


def warn_if_dropped(session: Any, connection: Any, event_type: str, *, is_borrowed: bool) -> None:
    """A connection is borrowed if the application has opened it, and can commit it without the session."""
    # `with session.begin()` always commits or rolls back.
    if session._trans_context_manager is session.get_transaction():
        return

    # `session.info` belongs to the application, which may copy or clear it.
    if not hasattr(session, "_posthaste_uncommitted"):
        session._posthaste_uncommitted = _Uncommitted(session)
    session._posthaste_uncommitted.add(session, connection, event_type, is_borrowed)


class _Uncommitted:
    """The messages of a session that are neither committed nor rolled back."""

    def __init__(self, session: Any) -> None:
        # For each transaction or savepoint of the session, the type of its first message.
        self._event_types: dict[Any, str] = {}
        # Whether the messages outlast the session, in the transaction of a borrowed connection.
        self._are_kept = False
        self._task: Any = None
        # A message can report an error, which then does not explain why it is dropped.
        self._earlier_error: BaseException | None = None
        _listen(session, "after_commit", self._committed)
        _listen(session, "after_rollback", self._rolled_back)
        _listen(session, "after_transaction_end", self._ended)

    def add(self, session: Any, connection: Any, event_type: str, is_borrowed: bool) -> None:
        if is_borrowed:
            _borrowers_of(connection).add(self)
        if connection.dialect.is_async:
            self._task = sys.modules["asyncio"].current_task()

        self._earlier_error = _current_error(self._task)
        self._are_kept = is_borrowed
        self._event_types.setdefault(_innermost(session), event_type)

    def connection_rolls_back(self) -> None:
        """A session that is closing leaves its transaction before it rolls the connection back."""
        if not all(map(_is_open, self._event_types)):
            self._are_kept = False

    @never_failing
    def _committed(self, session: Any) -> None:
        if not session.in_nested_transaction():
            self._event_types.clear()

    @never_failing
    def _rolled_back(self, session: Any) -> None:
        self._event_types.pop(_innermost(session), None)

    @never_failing
    def _ended(self, session: Any, transaction: Any) -> None:
        event_type = self._event_types.pop(transaction, None)
        if transaction.parent is not None:
            if event_type is not None:
                self._event_types.setdefault(_innermost(session), event_type)
            return

        if event_type is not None and not self._are_kept and not self._has_failed():
            _warn_about_drop(event_type)
        self._task = self._earlier_error = None

    def _has_failed(self) -> bool:
        """Whether an exception closes the session. An `AsyncSession` often closes in a further task."""
        values: list[object] = [_current_error(self._task)]
        for frame in chain(_callers(), _awaiting(self._task)):
            if frame.f_code.co_name in _CLEANUP_FUNCTIONS:
                values += frame.f_locals.values()
        return any(isinstance(value, BaseException) and value is not self._earlier_error for value in values)

    def __del__(self) -> None:
        if self._are_kept:
            return
        for event_type in self._event_types.values():
            _warn_about_drop(event_type)


def _borrowers_of(connection: Any) -> WeakSet[_Uncommitted]:
    from sqlalchemy import event

    if connection not in _borrowers:
        _borrowers[connection] = WeakSet()
        event.listen(connection, "rollback", _notify_borrowers)
        event.listen(connection, "rollback_savepoint", _notify_borrowers)
    return _borrowers[connection]


@never_failing
def _notify_borrowers(connection: Any, *savepoint: object) -> None:
    for uncommitted in _borrowers[connection]:
        uncommitted.connection_rolls_back()


def _listen(session: Any, event: str, listener: Callable[..., None]) -> None:
    """`event.listen` also prepares the listener's removal, which would make a short transaction a quarter slower."""
    getattr(session.dispatch, event).for_modify(session.dispatch).listeners.append(listener)


def _warn_about_drop(event_type: str) -> None:
    text = "a session ended without a commit or a rollback, and dropped the message %r; enqueue before the commit"
    warn(text, event_type)


def _innermost(session: Any) -> Any:
    return session.get_nested_transaction() or session.get_transaction()


def _is_open(transaction: Any) -> bool:
    candidate = _innermost(transaction.session)
    while candidate is not None and candidate is not transaction:
        candidate = candidate.parent
    return candidate is not None


def _current_error(task: Any) -> BaseException | None:
    """The exception that is being handled. SQLAlchemy's greenlet does not see that of its task."""
    error = sys.exc_info()[1]
    if error is not None or task is None:
        return error

    from sqlalchemy.exc import MissingGreenlet
    from sqlalchemy.util import await_only

    try:
        return await_only(_error_of_task())
    except MissingGreenlet:
        return None


async def _error_of_task() -> BaseException | None:
    return sys.exc_info()[1]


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
