"""Orders the calls of tasks that share an `AsyncSession` or `AsyncConnection`."""

from collections.abc import Callable
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from .._script import T
from .base import ended_error
from .sqlalchemy_flush import flush_in_turn
from .turns import Turn

# A lock exists only while calls use it, so it is never bound to an earlier event loop.
_locks: WeakValueDictionary[int, Any] = WeakValueDictionary()


async def run_in_turn(handle: Any, run: Callable[..., T], *, is_single_write: bool) -> T:
    """Calls `run` with the blocking form of the handle, after the earlier calls have ended."""
    import asyncio

    # A proxy can stand for another handle after the wait.
    run_sync = handle.run_sync
    blocking = handle._proxied
    transaction = blocking.get_transaction()
    lock = _locks.setdefault(id(blocking), asyncio.Lock())

    def before_statement() -> None:
        """Another task can end the transaction during the flush, or during any statement."""
        nonlocal transaction
        transaction = transaction or blocking.get_transaction()
        _check_open(blocking, transaction)
        # psycopg's own queue keeps the order from here on. In that queue, the later calls still precede a COMMIT.
        if is_single_write and _uses_psycopg(blocking):
            turn.end()

    async with Turn(lock, admits_other_tasks=False) as turn:
        _check_open(blocking, transaction)
        outcome: T = await run_sync(run, before_statement=before_statement, flush=partial(flush_in_turn, turn))
        return outcome


def _uses_psycopg(blocking: Any) -> bool:
    bind = getattr(blocking, "bind", blocking)
    return bind is not None and bind.dialect.driver == "psycopg"


def _check_open(blocking: Any, transaction: Any) -> None:
    if transaction is None:
        return

    # A session's transaction stays active until the server has answered, but records the method that is running.
    method = getattr(transaction, "_current_fn", None)
    if transaction is not blocking.get_transaction() or (method and method.__name__ in ("commit", "rollback", "close")):
        raise ended_error()
