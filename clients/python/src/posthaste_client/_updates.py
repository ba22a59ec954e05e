"""Predicts which columns of a changed SQLAlchemy object its flush will set."""

from typing import Any


def updated_columns(instance: Any) -> list[str]:
    """The loaded attributes that the object's pending UPDATE may replace."""
    if not hasattr(type(instance), "_sa_class_manager"):
        return []

    state = instance._sa_instance_state
    if not (state.modified and state.persistent):
        return []

    linked = _linked_columns(state)
    has_listener = bool(state.mapper.dispatch.before_update or state.session.dispatch.before_flush)

    def may_change(attribute: Any) -> bool:
        if _is_sql_expression(state.dict[attribute.key]):
            return True
        if any(column in linked or _is_generated(column, state.mapper) for column in attribute.columns):
            return True

        was_assigned = attribute.key in state.committed_state
        return not was_assigned and (has_listener or any(column.onupdate is not None for column in attribute.columns))

    return [each.key for each in state.mapper.column_attrs if each.key in state.dict and may_change(each)]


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
