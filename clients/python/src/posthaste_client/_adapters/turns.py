"""Reentrant use of an `asyncio.Lock`.

A call runs the application's listeners and cursors while it holds its connection's lock. That code can use the
connection again, also in a task that it starts. Such nested uses wait only for each other.
"""

from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from contextvars import ContextVar
from typing import Any

# The turns that enclose the running code, from the inside out.
_enclosing: ContextVar[tuple["Turn", ...]] = ContextVar("posthaste_turns", default=())


class Turn:
    """Holds a lock until its call and all nested uses have ended."""

    def __init__(self, lock: Any, held: ExitStack) -> None:
        import asyncio

        self.on_release = held
        self._lock = lock
        self._nested_lock = asyncio.Lock()
        self._nested_uses = 0
        self._has_ended = False

    def holds(self, lock: Any) -> bool:
        return lock is self._lock and not self._has_ended

    def enter_nested(self, use: ExitStack) -> Any:
        """Extends the turn until `use` is closed. Returns the lock that nested uses share."""
        self._nested_uses += 1
        use.callback(self._leave_nested)
        return self._nested_lock

    def end(self) -> None:
        self._has_ended = True
        self._release_if_unused()

    def _leave_nested(self) -> None:
        self._nested_uses -= 1
        self._release_if_unused()

    def _release_if_unused(self) -> None:
        if self._has_ended and self._nested_uses == 0:
            self.on_release.close()


@asynccontextmanager
async def take_turn(lock: Any) -> AsyncIterator[Turn]:
    turn = Turn(lock, await _acquire(lock))
    token = _enclosing.set((turn, *_enclosing.get()))
    try:
        yield turn
    finally:
        turn.end()
        _enclosing.reset(token)


class ReentrantLock:
    """Replaces a driver's own lock during a turn, so that nested statements can run."""

    def __init__(self, original: Any) -> None:
        self.original = original

    async def __aenter__(self) -> None:
        self._held = await _acquire(self.original)

    async def __aexit__(self, *error: object) -> None:
        self._held.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.original, name)


async def _acquire(lock: Any) -> ExitStack:
    """Closing the result releases the lock."""
    turn = next((each for each in _enclosing.get() if each.holds(lock)), None)
    with ExitStack() as held:
        if turn is not None:
            lock = turn.enter_nested(held)
        await lock.acquire()
        held.callback(lock.release)
        return held.pop_all()
