"""Serializes and validates JSON payloads."""

import dataclasses
import json
import math
from collections.abc import Callable, Iterator, Mapping
from datetime import date, time
from decimal import Decimal
from enum import Enum
from functools import cached_property, partial
from typing import Any, NoReturn
from uuid import UUID

from ._errors import InvalidMessage
from ._models import contains_model, deferred_dump, dump_loaded, included_fields, is_pydantic_model, unloaded_columns
from ._script import T
from ._updates import UpdatedValue, flushed_value, updated_columns

_EXACT_TYPES = frozenset({str, int, bool, type(None)})


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_READING_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=lambda read: _simplify(read()))
# Numbers stay text, because Python refuses to convert a very long integer.
DECODER = json.JSONDecoder(parse_int=str, parse_float=str, parse_constant=_refuse_constant)


class JsonPayload:
    """A payload that is sent as JSON. A value that JSON cannot represent exactly is refused."""

    def __init__(self, payload: Any) -> None:
        self._model = payload if type(payload) is not dict and is_pydantic_model(payload) else None
        self._tree = _explained(_simplify, payload) if self._model is None else None
        self._deferred = None if self._model is None else deferred_dump(self._model, str)

    def before_flush(self) -> str | None:
        """Returns the text, or `None` if the flush may set values of a mapped object."""
        if self._model is not None:
            return None if self._deferred else _explained(dump_loaded, self._model)
        try:
            return _explained(ENCODER.encode, self._tree)
        except TypeError:
            # `_simplify` leaves no other unknown type than the functions that read those values.
            return None

    @cached_property
    def updated_values(self) -> list[UpdatedValue]:
        return list(_updated_values(self._deferred or self._tree))

    def after_flush(self) -> str:
        if self._deferred:
            return _explained(self._deferred)
        return _explained(_READING_ENCODER.encode, self._tree)


def _updated_values(tree: object) -> Iterator[UpdatedValue]:
    if isinstance(tree, UpdatedValue):
        yield tree
    elif isinstance(tree, (dict, list)):
        for item in tree.values() if isinstance(tree, dict) else tree:
            yield from _updated_values(item)


def _explained(convert: Callable[..., T], *values: object) -> T:
    try:
        return convert(*values)
    except RecursionError:
        raise InvalidMessage("the payload contains itself, or is nested too deeply") from None
    except ValueError as error:
        raise InvalidMessage(f"the payload cannot be serialized as JSON: {error}") from None


def _simplify(value: Any) -> object:
    """Converts a value to types that the encoder writes exactly. One that the flush sets becomes a function."""
    if type(value) in _EXACT_TYPES:
        return value
    if isinstance(value, (dict, Mapping)):
        return _simplify_mapping(value)
    if isinstance(value, (list, tuple)):
        return [_simplify(item) for item in value]

    if isinstance(value, float) and math.isfinite(value):
        return value
    if isinstance(value, Decimal) and value.is_finite():
        return str(value)
    if isinstance(value, (float, Decimal)):
        raise ValueError(f"it contains the number {value}")

    if isinstance(value, Enum):
        return _simplify(value.value)
    if isinstance(value, (str, int)):
        return value
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _simplify_dataclass(value)
    if is_pydantic_model(value):
        return _simplify_model(value)

    raise ValueError(f"it contains a value of type {type(value).__name__}; convert it first")


def _simplify_model(model: Any) -> object:
    """Unlike `model_dump`, this follows the model's setting for NaN."""
    return deferred_dump(model, json.loads) or _simplify(json.loads(dump_loaded(model)))


def _simplify_dataclass(instance: Any) -> object:
    # Pydantic sends only the fields of a model's declared class, and not those of its subclass.
    if hasattr(type(instance), "__pydantic_serializer__") and contains_model(instance):
        return _simplify(json.loads(instance.__pydantic_serializer__.to_json(instance)))

    fields = included_fields(instance)
    if not hasattr(type(instance), "_sa_class_manager"):
        return {name: _simplify(value) for name, value in fields.items()}

    deferred: dict[str, object] = {name: partial(getattr, instance, name) for name in unloaded_columns(instance)}
    for name in updated_columns(instance):
        read = partial(_simplify_attribute, instance, name, fields.get(name))
        deferred[name] = UpdatedValue(instance, [name], read, read)
    return {name: deferred[name] if name in deferred else _simplify(value) for name, value in fields.items()}


def _simplify_attribute(instance: object, name: str, earlier: object) -> object:
    return _simplify(flushed_value(instance, name, earlier))


def _simplify_mapping(mapping: Mapping[Any, object]) -> dict[str, object]:
    # The form data of Django, Flask and Starlette shows only one of a key's values.
    if hasattr(mapping, "getlist") and any(len(mapping.getlist(key)) > 1 for key in mapping):
        raise ValueError(f"a {type(mapping).__name__} has several values for one key; convert it first")

    members = {}
    for key, value in mapping.items():
        name = key if type(key) is str else _member_name(key)
        members[name] = value if type(value) in _EXACT_TYPES else _simplify(value)

    if len(members) < len(mapping):
        raise ValueError('two keys of a mapping have the same text, as 1 and "1" do')
    return members


def _member_name(key: object) -> str:
    name = _simplify(key)
    if isinstance(name, bool) or not isinstance(name, (str, int)):
        raise ValueError(f"it contains a key of type {type(key).__name__}; use strings or integers")
    return str(name)


def is_json_type(content_type: str) -> bool:
    """Whether a content type is JSON, such as `application/json` or `application/ld+json; charset=utf-8`."""
    essence = content_type.partition(";")[0].strip().lower()
    subtype = essence.rpartition("/")[2]
    return subtype == "json" or (subtype.endswith("+json") and subtype != "+json")


def validate(payload: bytes) -> None:
    """Checks that the bytes are one JSON value in UTF-8."""
    try:
        DECODER.decode(payload.decode())
    except RecursionError:
        raise InvalidMessage("the payload is nested too deeply to be checked as JSON") from None
    except ValueError as error:
        raise InvalidMessage(f"content type is JSON but the payload is not valid JSON ({error})") from None
