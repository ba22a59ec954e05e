"""Orders the calls of tasks that share an `AsyncSession` or `AsyncConnection`."""

from collections.abc import Callable
from typing import Any
from weakref import WeakValueDictionary

from .._script import Operation, Script, T
from .base import ended_error

# A lock exists only while calls use it, so it is never bound to an earlier event loop.
_locks: WeakValueDictionary[int, Any] = WeakValueDictionary()


async def run_in_turn(handle: Any, run: Callable[[Any, Operation[T]], T], operation: Operation[T]) -> T:
    """Runs an operation on the blocking form of the handle, after the earlier calls have ended."""
    import asyncio

    blocking = handle._proxied
    at_call = blocking.get_transaction()
    async with _locks.setdefault(id(blocking), asyncio.Lock()):
        _check_open(blocking, at_call)
        outcome: T = await handle.run_sync(run, lambda dialect: _while_open(blocking, at_call, operation(dialect)))
        return outcome


def _while_open(blocking: Any, at_call: Any, script: Script[T]) -> Script[T]:
    """Another task can end the transaction during the flush, or during any statement."""
    transaction = at_call or blocking.get_transaction()
    result: Any = None
    while True:
        try:
            statement = script.send(result)
        except StopIteration as end:
            outcome: T = end.value
            return outcome
        _check_open(blocking, transaction)
        result = yield statement


def _check_open(blocking: Any, transaction: Any) -> None:
    if transaction is None:
        return

    # A session's transaction stays active until the server has answered, but records the method that is running.
    method = getattr(transaction, "_current_fn", None)
    if transaction is not blocking.get_transaction() or (method and method.__name__ in ("commit", "rollback", "close")):
        raise ended_error()
