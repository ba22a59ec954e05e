"""Keeps the changes of other tasks out of a payload that is serialized after the flush.

Other tasks run only while a call waits. A column that changes at any other time was set by a listener of its flush.
"""

import copy
import pickle
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from .._updates import UpdatedValue, application_columns

# A large batch can have a statement for each object. Comparing all columns around each would take quadratic time.
_MAX_COMPARISONS = 100_000
_IMMUTABLE = frozenset({str, int, float, bool, bytes, type(None), date, datetime, Decimal, UUID})


class OtherTasks:
    """Watches the objects of one call's payloads. It must be created before the call first waits."""

    def __init__(self, values: Sequence[UpdatedValue]) -> None:
        objects: dict[Any, _WatchedObject] = {}
        for value in values:
            if value.state not in objects:
                objects[value.state] = _WatchedObject(value.state)
            watched = objects[value.state]
            watched.watch(None if value.is_whole_object else value.names)
            value.own_values = watched.own_values

        self._objects = list(objects.values())
        columns = sum(len(watched.copies) for watched in self._objects)
        self._remaining_statements = _MAX_COMPARISONS // columns if columns else 0

    def before_waiting(self) -> None:
        for watched in self._objects:
            watched.accept_changes()

    def after_waiting(self) -> None:
        for watched in self._objects:
            watched.reject_changes()

    @contextmanager
    def during_statement(self) -> Iterator[None]:
        if self._remaining_statements == 0:
            yield
            return

        self._remaining_statements -= 1
        self.before_waiting()
        yield
        self.after_waiting()


class _WatchedObject:
    def __init__(self, state: Any) -> None:
        self._state = state
        self._columns = application_columns(state)
        # The last values of the columns that no other task has changed, and of those that one has changed.
        self.copies: dict[str, Any] = {}
        self._own: dict[str, Any] = {}

    def watch(self, names: list[str] | None) -> None:
        """`None` stands for all columns."""
        for name in self._columns:
            if name not in self.copies and (names is None or name in names):
                self.copies[name] = _copy(self._state.dict[name])

    def accept_changes(self) -> None:
        # A column that the flush has expired will get its value from the database.
        values = self._state.dict
        self.copies = {name: earlier for name, earlier in self.copies.items() if name in values}
        for name in self._changed():
            self.copies[name] = _copy(values[name])

    def reject_changes(self) -> None:
        for name in self._changed():
            self._own[name] = self.copies.pop(name)

    def own_values(self) -> dict[str, Any]:
        """The call may have waited again since its flush."""
        self.reject_changes()
        return self._own

    def _changed(self) -> list[str]:
        values = self._state.dict
        return [name for name, earlier in self.copies.items() if name in values and _differs(values[name], earlier)]


def _differs(value: Any, earlier: Any) -> bool:
    try:
        return value is not earlier and bool(value != earlier)
    except (TypeError, ValueError):
        # The comparison of an array or a SQL expression has no truth value.
        return True


def _copy(value: Any) -> Any:
    if type(value) in _IMMUTABLE:
        return value

    # For a JSON document, this takes a fraction of the time of `deepcopy`.
    with suppress(pickle.PickleError, AttributeError, TypeError):
        return pickle.loads(pickle.dumps(value))
    with suppress(copy.Error, TypeError):
        return copy.deepcopy(value)
    return value
