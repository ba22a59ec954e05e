"""Reentrant use of an `asyncio.Lock`.

A call runs the application's listeners and cursors while it holds its connection's lock. That code can use the
connection again, also in a task that it starts. Such nested uses wait only for each other.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

# The turns that enclose the running code, from the inside out.
_enclosing: ContextVar[tuple["Turn", ...]] = ContextVar("posthaste_turns", default=())


class Turn:
    """Holds a lock until its call and all nested uses have ended."""

    def __init__(self, lock: Any, *, admits_other_tasks: bool = True) -> None:
        import asyncio

        self.on_release: Callable[[], None] = lambda: None
        # A task that is not admitted waits for the end of the turn.
        self.admits_other_tasks = admits_other_tasks
        self._task = asyncio.current_task()
        self._lock = lock
        self._nested_lock: Any = None
        self._uses = 1
        self._has_ended = False

    async def __aenter__(self) -> "Turn":
        self._release = await _acquire(self._lock)
        self._token = _enclosing.set((self, *_enclosing.get()))
        return self

    async def __aexit__(self, *error: object) -> None:
        self.end()
        _enclosing.reset(self._token)

    def lends(self, lock: Any) -> bool:
        return not self._has_ended and lock is self._lock and (self.admits_other_tasks or self._is_own_task())

    def is_current(self) -> bool:
        """Whether the running code belongs to this turn's call, and not to a nested one."""
        return self._is_own_task() and _enclosing.get()[:1] == (self,)

    def has_nested_uses(self) -> bool:
        return self._uses > 1

    async def acquire_nested(self) -> Callable[[], None]:
        """Waits for the earlier nested uses, and extends the turn until the result is called."""
        import asyncio

        self._nested_lock = self._nested_lock or asyncio.Lock()
        self._uses += 1
        try:
            await self._nested_lock.acquire()
        except BaseException:
            self._leave()
            raise
        return self._release_nested

    def end(self) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._leave()

    def _is_own_task(self) -> bool:
        import asyncio

        return asyncio.current_task() is self._task

    def _release_nested(self) -> None:
        self._nested_lock.release()
        self._leave()

    def _leave(self) -> None:
        self._uses -= 1
        if self._uses == 0:
            self.on_release()
            self._release()
            # A copy of the context keeps the turn, as a connection does that was opened during the call.
            del self._lock, self._release, self._task


class ReentrantLock:
    """Replaces a driver's own lock during a turn, so that nested statements can run."""

    def __init__(self, original: Any) -> None:
        self.original = original

    async def __aenter__(self) -> None:
        self._release = await _acquire(self.original)

    async def __aexit__(self, *error: object) -> None:
        self._release()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.original, name)


async def _acquire(lock: Any) -> Callable[[], None]:
    """Returns the function that releases the lock."""
    for turn in _enclosing.get():
        if turn.lends(lock):
            return await turn.acquire_nested()

    await lock.acquire()
    release: Callable[[], None] = lock.release
    return release
