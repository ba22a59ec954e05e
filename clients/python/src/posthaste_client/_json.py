"""Serializes and validates JSON payloads."""

import dataclasses
import json
import math
from collections.abc import Mapping
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any, NoReturn
from uuid import UUID

from ._errors import InvalidMessage

_EXACT_TYPES = frozenset({str, int, bool, type(None)})


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
# Numbers stay text, because Python refuses to convert a very long integer.
DECODER = json.JSONDecoder(parse_int=str, parse_float=str, parse_constant=_refuse_constant)


def serialize(payload: object) -> str:
    """Returns compact JSON. Refuses a value that JSON cannot represent exactly."""
    try:
        return ENCODER.encode(_simplify(payload))
    except RecursionError:
        raise InvalidMessage("the payload contains itself, or is nested too deeply") from None
    except ValueError as error:
        raise InvalidMessage(f"the payload cannot be serialized as JSON: {error}") from None


def _simplify(value: object) -> object:
    """Converts a value to the types that the encoder writes without loss."""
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
        return {field.name: _simplify(getattr(value, field.name)) for field in dataclasses.fields(value)}

    advice = 'pass its model_dump(mode="json")' if hasattr(value, "model_dump") else "convert it first"
    raise ValueError(f"it contains a value of type {type(value).__name__}; {advice}")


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
