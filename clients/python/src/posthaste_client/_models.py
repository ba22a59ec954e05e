"""Recognizes the objects of Pydantic and SQLAlchemy in a payload, without importing either library."""

import copy
import dataclasses
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any

from ._documents import Documents
from ._script import T
from ._updates import UpdatedValue, flushed_value, updated_columns


def is_pydantic_model(value: object) -> bool:
    """A model that is also a mapping or a dataclass is serialized as such."""
    return hasattr(type(value), "model_dump_json") and not (
        isinstance(value, Mapping) or dataclasses.is_dataclass(value)
    )


def contains_model(value: Any) -> bool:
    if isinstance(value, Mapping):
        return any(map(contains_model, value.values()))
    if isinstance(value, (list, tuple)):
        return any(map(contains_model, value))
    if dataclasses.is_dataclass(type(value)):
        return contains_model(included_fields(value))
    return is_pydantic_model(value)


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


def unloaded_columns(instance: Any) -> list[str]:
    """The attributes of a mapped object that have expired, or that its INSERT may still set."""
    if not hasattr(type(instance), "_sa_class_manager"):
        return []

    state = instance._sa_instance_state
    values = state.dict
    names = state.mapper.column_attrs.keys()
    if state.pending:
        return [name for name in names if values.get(name) is None]
    return [name for name in names if name in state.expired_attributes and name not in values]


def dump_loaded(model: Any) -> str:
    return str(_loaded(model).model_dump_json())


def _loaded(model: Any) -> Any:
    """Pydantic would leave out the expired attributes of a mapped model."""
    for name in unloaded_columns(model):
        getattr(model, name)
    return model


def deferred_dump(model: Any, convert: Callable[[str], T]) -> Callable[[], T] | None:
    """A function that serializes a model after the flush and converts the text, or `None` if its values are final."""
    if not hasattr(type(model), "_sa_class_manager"):
        return None

    if unloaded_columns(model):
        documents = Documents(model)
        return UpdatedValue(model, [], None, lambda: convert(documents.dump(_loaded(model))), documents.read)

    names = [name for name in updated_columns(model) if not _is_left_out(type(model), name)]
    if not names:
        return None

    # The caller can change the object again before the flush.
    snapshot = copy.copy(model)
    object.__setattr__(snapshot, "__dict__", _SnapshotValues(vars(model)))
    documents = Documents(model)
    return UpdatedValue(
        model,
        names,
        read_now=lambda: convert(model.model_dump_json()),
        read_flushed=lambda: convert(documents.dump(_updated(model, snapshot, names))),
        read_documents=documents.read,
    )


class _SnapshotValues(dict[str, Any]):
    """A copy of an object's attributes. SQLAlchemy loads a deferred column into the original, but reads it here."""

    def __init__(self, original: dict[str, Any]) -> None:
        super().__init__(original)
        self._original = original

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or name in self._original

    def __missing__(self, name: str) -> Any:
        return self._original[name]


def _is_left_out(cls: Any, name: str) -> bool:
    """A computed field may depend on an excluded one."""
    field = getattr(cls, "model_fields", {}).get(name)
    return field is not None and field.exclude is True and not getattr(cls, "model_computed_fields", None)


def _updated(model: Any, snapshot: Any, names: list[str]) -> Any:
    # An assignment would mark the original as changed, because both share their state.
    values = vars(snapshot)
    values.update({name: flushed_value(model, name, values[name]) for name in names})
    return snapshot
