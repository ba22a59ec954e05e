"""Recognizes the objects of Pydantic and SQLAlchemy in a payload, without importing either library."""

import dataclasses
from collections.abc import Mapping
from functools import lru_cache
from typing import Any


def is_pydantic_model(value: object) -> bool:
    """A model that is also a mapping or a dataclass is serialized as such."""
    return hasattr(type(value), "model_dump_json") and not (
        isinstance(value, Mapping) or dataclasses.is_dataclass(value)
    )


def included_fields(instance: Any) -> dict[str, object]:
    """The fields of a dataclass, without those that Pydantic's `Field` excludes."""
    fields = {}
    for name, settings in _field_settings(instance.__class__):
        value = getattr(instance, name)
        if not settings or not any(_excludes(each, value) for each in settings):
            fields[name] = value
    return fields


@lru_cache(maxsize=1024)
def _field_settings(cls: type) -> list[tuple[str, list[Any]]]:
    """Each field's name, with its `FieldInfo` objects. A plain dataclass inside one of Pydantic's can have them too."""
    resolved = getattr(cls, "__pydantic_fields__", {})
    settings = []
    for field in dataclasses.fields(cls):
        candidates = [resolved.get(field.name), field.default, *getattr(field.type, "__metadata__", ())]
        settings.append((field.name, [each for each in candidates if type(each).__name__ == "FieldInfo"]))
    return settings


def _excludes(settings: Any, value: object) -> bool:
    condition = getattr(settings, "exclude_if", None)
    return getattr(settings, "exclude", None) is True or bool(condition and condition(value))


def unflushed_columns(instance: Any) -> list[str]:
    """The attributes of a new mapped object that its INSERT may set."""
    if not hasattr(type(instance), "_sa_class_manager"):
        return []

    state = instance._sa_instance_state
    if not state.pending:
        return []
    return [column.key for column in state.mapper.column_attrs if state.dict.get(column.key) is None]
