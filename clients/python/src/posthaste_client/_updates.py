"""Predicts which columns of a changed SQLAlchemy object its flush will set, and reads them afterwards."""

from collections.abc import Callable, Sequence
from functools import cached_property, lru_cache
from operator import eq
from typing import Any, NamedTuple

_UNKNOWN = object()
# Old versions of SQLite allow 999 parameters.
_MAX_PARAMETERS = 900


class UpdatedValue:
    """A part of a payload that depends on columns which the flush may set. Calling it returns the value to send."""

    def __init__(
        self,
        instance: Any,
        names: list[str],
        read_now: Callable[[], Any] | None,
        read_flushed: Callable[[], Any],
        read_documents: Callable[[], None] | None = None,
    ) -> None:
        """Without `read_now`, the value is not loaded yet."""
        self.state = instance._sa_instance_state
        self.names = names
        self._read_now = read_now
        self._read_flushed = read_flushed
        self._read_documents = read_documents
        self._remembered: Any = _UNKNOWN
        self._is_superseded = False

    def __call__(self) -> Any:
        return self._remembered if self._is_superseded else self._read_flushed()

    def before_waiting(self) -> None:
        """Must precede the first wait of an asynchronous call, during which other tasks can change the object."""
        if self._read_documents and not self._is_superseded:
            self._read_documents()

    def remember(self) -> None:
        """Must precede any code of the application that can change the object again."""
        self._remembered = self._current()

    def keep_if_superseded(self) -> None:
        """Keeps the remembered value if it has changed. An earlier flush cannot be told from a later assignment."""
        if self._remembered is not _UNKNOWN:
            self._is_superseded = self._current() != self._remembered

    def _current(self) -> Any:
        """An expired column and a SQL expression have no value yet."""
        if self._read_now is None:
            return _UNKNOWN

        values = self.state.dict
        if any(name not in values or _is_sql_expression(values[name]) for name in self.names):
            return _UNKNOWN
        try:
            return self._read_now()
        except (ValueError, RecursionError):
            # The serialization after the flush reports the error.
            return _UNKNOWN


def flushed_value(instance: object, name: str, earlier: object) -> object:
    """Returns `earlier` if the flush has removed the object's row, or a listener has expunged the object."""
    from sqlalchemy.orm.exc import DetachedInstanceError, ObjectDeletedError

    try:
        return getattr(instance, name)
    except (DetachedInstanceError, ObjectDeletedError):
        return earlier


def load_updated(session: Any, connection: Any, values: Sequence[UpdatedValue]) -> None:
    """Loads the columns that the flush has expired. SQLAlchemy would query once for each object, or ask a replica."""
    expired: dict[Any, set[str]] = {}
    for value in values:
        expired.setdefault(value.state, set()).update(value.state.expired_attributes.intersection(value.names))

    groups: dict[tuple[Any, tuple[str, ...]], list[Any]] = {}
    for state, loadable in expired.items():
        names = tuple(sorted(loadable.difference(state.dict)))
        if names and state.session is session:
            groups.setdefault((state.mapper, names), []).append(state)

    for (mapper, names), states in groups.items():
        size = _MAX_PARAMETERS // len(mapper.primary_key)
        for start in range(0, len(states), size):
            _load(session, connection, mapper, names, states[start : start + size])


def _load(session: Any, connection: Any, mapper: Any, names: Sequence[str], states: list[Any]) -> None:
    from sqlalchemy import and_, or_, select
    from sqlalchemy.orm.attributes import set_committed_value

    instances = {state.identity: state.obj() for state in states}
    keys = mapper.primary_key
    if len(keys) == 1:
        condition = keys[0].in_([key for [key] in instances])
    else:
        # For an IN with tuples, SQLite would scan the table.
        condition = or_(*(and_(*map(eq, keys, identity)) for identity in instances))

    context = _LazyContext(session, mapper, condition)
    columns = [getattr(mapper.class_, name) for name in names]
    for row in connection.execute(select(*keys, *columns).select_from(mapper).where(condition)):
        instance = instances.get(row[: len(keys)])
        if instance is not None:
            for name, value in zip(names, row[len(keys) :], strict=True):
                set_committed_value(instance, name, value)
            # Mutable types and composites depend on this event.
            mapper.class_manager.dispatch.refresh(instance._sa_instance_state, context, set(names))


class _LazyContext:
    """Stands for the context of a query, which `refresh` listeners expect. It is costly, and few of them read it."""

    def __init__(self, session: Any, mapper: Any, condition: Any) -> None:
        self.session = session
        self._mapper = mapper
        self._condition = condition

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self._context)

    @cached_property
    def _context(self) -> Any:
        from sqlalchemy.orm import Query

        # SQLModel deprecates `session.query`. Running the query could involve a replica, or the application's filters.
        query: Any = Query(self._mapper, self.session)
        return query.filter(self._condition)._compile_context()


def updated_columns(instance: Any) -> list[str]:
    """The loaded attributes that the object's pending UPDATE may replace."""
    if not hasattr(type(instance), "_sa_class_manager"):
        return []

    state = instance._sa_instance_state
    if not (state.modified and state.persistent):
        return []

    linked = _linked_columns(state)
    has_listener = bool(state.mapper.dispatch.before_update or state.session.dispatch.before_flush)
    values = state.dict

    def may_change(column: _Column) -> bool:
        if column.is_generated or _is_sql_expression(values[column.name]) or not linked.isdisjoint(column.columns):
            return True
        return (has_listener or column.has_onupdate) and column.name not in state.committed_state

    columns = _columns(state.mapper, state.mapper.column_attrs)
    return [each.name for each in columns if each.name in values and may_change(each)]


class _Column(NamedTuple):
    name: str
    columns: frozenset[Any]
    is_generated: bool
    has_onupdate: bool


@lru_cache(maxsize=1024)
def _columns(mapper: Any, attributes: Any) -> list[_Column]:
    """A mapper replaces its collection of `attributes` when it gains one."""
    return [
        _Column(
            each.key,
            frozenset(each.columns),
            any(_is_generated(column, mapper) for column in each.columns),
            any(getattr(column, "onupdate", None) is not None for column in each.columns),
        )
        for each in attributes
        # Only the query that has loaded such a value knows its expression.
        if ("query_expression", True) not in each.strategy_key
    ]


def _linked_columns(state: Any) -> set[Any]:
    """The foreign keys of the relationships that were assigned."""
    assigned = [each for each in state.mapper.relationships if each.key in state.committed_state]
    return {column for each in assigned if each.direction.name == "MANYTOONE" for column in each.local_columns}


def _is_sql_expression(value: object) -> bool:
    return hasattr(type(value), "is_clause_element")


def _is_generated(column: Any, mapper: Any) -> bool:
    """Whether it is a `column_property`, a column that the server sets, or the version counter."""
    is_stored = hasattr(column, "server_onupdate")
    return not is_stored or column.server_onupdate is not None or column is mapper.version_id_col
