"""Shares an asynchronous call's connection with the tasks that the listeners of its flush start.

A listener may be waiting for such a task. The task can therefore enter between the statements of the flush.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from .._script import T
from .turns import Turn

_STATEMENT_METHODS = ("execute", "exec_driver_sql", "scalar")


def flush_in_turn(turn: Turn, session: Any, connection: Any) -> None:
    """Wraps the connection's methods during the flush. SQLAlchemy's events would slow a call by a fifth."""
    attributes = vars(connection)
    assigned = {name: attributes[name] for name in _STATEMENT_METHODS if name in attributes}
    for name in _STATEMENT_METHODS:
        attributes[name] = partial(_run_statement, turn, getattr(connection, name))

    turn.admits_other_tasks = True
    try:
        session.flush()
    finally:
        for name in _STATEMENT_METHODS:
            attributes.pop(name, None)
        attributes.update(assigned)
        _reclaim(turn)


def _run_statement(turn: Turn, method: Callable[..., T], /, *arguments: object, **options: object) -> T:
    if not (turn.admits_other_tasks and turn.is_current()):
        return method(*arguments, **options)

    _reclaim(turn)
    try:
        return method(*arguments, **options)
    finally:
        turn.admits_other_tasks = True


def _reclaim(turn: Turn) -> None:
    """Waits for the tasks that have entered."""
    turn.admits_other_tasks = False
    if turn.has_nested_uses():
        from sqlalchemy.util import await_only

        release = await_only(turn.acquire_nested())
        release()
