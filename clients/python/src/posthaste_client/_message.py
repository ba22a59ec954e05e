"""Validates a message before any SQL is sent, so that a refusal leaves the transaction usable."""

from collections.abc import Mapping
from datetime import timedelta
from typing import NamedTuple

from . import _fields, _json
from ._errors import InvalidMessage, PayloadTooLarge
from ._trace import trace_headers

DEFAULT_MAX_PAYLOAD_BYTES = 1024 * 1024
MAX_HEADER_BYTES = 64 * 1024
MAX_DELAY = timedelta(days=3660)


class Message(NamedTuple):
    """The arguments of `outbox_enqueue`, in its order."""

    event_type: str
    payload: bytes | None
    aggregate_type: str
    aggregate_id: str
    headers: str | None
    content_type: str | None
    idempotency_key: str | None
    delay_seconds: float | None


class JsonText(str):
    """A header's value that is already JSON. It is stored with its type, for RabbitMQ's `typed_headers`."""


def build_message(
    event_type: str,
    payload: object,
    *,
    aggregate: tuple[str, _fields.Id] | None,
    headers: Mapping[str, str] | None,
    idempotency_key: _fields.Id | None,
    delay: timedelta | None,
    content_type: str | None,
    max_payload_bytes: int,
) -> Message:
    event_type = _fields.name("event_type", event_type)
    aggregate_type, aggregate_id = _aggregate(aggregate)
    key = None if idempotency_key is None else _fields.key("idempotency_key", idempotency_key)

    body, default_type = _encode_payload(payload)
    if body is not None and len(body) > max_payload_bytes:
        raise PayloadTooLarge(
            f"payload has {len(body)} bytes, more than the limit of {max_payload_bytes} (max_payload_bytes)"
        )

    if content_type is None:
        content_type = default_type
    else:
        content_type = _fields.name("content_type", content_type, may_be_empty=True)
        if body is not None and _json.is_json_type(content_type):
            _json.validate(body)

    stored_headers = _encode_headers(headers)
    return Message(event_type, body, aggregate_type, aggregate_id, stored_headers, content_type, key, _seconds(delay))


def _aggregate(aggregate: object) -> tuple[str, str]:
    if aggregate is None:
        return "", ""
    if not isinstance(aggregate, (tuple, list)) or len(aggregate) != 2:
        raise InvalidMessage('aggregate must be a type and an id, as in ("order", 7)')

    given_type, given_id = aggregate
    if given_id is None:
        raise InvalidMessage("aggregate id is None; if the database generates it, flush or save the object first")

    aggregate_id = _fields.name("aggregate id", _fields.id_as_text("aggregate id", given_id), may_be_empty=True)
    aggregate_type = _fields.name("aggregate type", given_type, may_be_empty=not aggregate_id)
    return aggregate_type, aggregate_id


def _encode_payload(payload: object) -> tuple[bytes | None, str | None]:
    """Returns the payload's bytes and its default content type."""
    if payload is None:
        return None, None
    if isinstance(payload, str):
        return _fields.utf8("payload", payload), "text/plain; charset=utf-8"
    if isinstance(payload, (bytes, bytearray, memoryview)):
        return bytes(payload), "application/octet-stream"
    return _fields.utf8("payload", _json.serialize(payload)), "application/json"


def _encode_headers(headers: Mapping[str, str] | None) -> str | None:
    """Returns the headers and the current trace context as a JSON object."""
    combined = trace_headers()
    if headers is not None:
        _check_headers(headers)
        has_own_trace = any(name.lower() == "traceparent" for name in headers)
        combined = dict(headers) if has_own_trace else {**headers, **combined}
    if not combined:
        return None

    members = []
    for name, value in combined.items():
        value_json = value if isinstance(value, JsonText) else _json.ENCODER.encode(value)
        members.append(f"{_json.ENCODER.encode(name)}:{value_json}")
    return "{" + ",".join(members) + "}"


def _check_headers(headers: object) -> None:
    if not isinstance(headers, Mapping):
        raise InvalidMessage(f"headers must be a mapping, not {type(headers).__name__}")

    size = 0
    for name, value in headers.items():
        size += len(_fields.name("a header name", name).encode())
        size += len(_fields.text(f"header {name!r}", value).encode())
    if size > MAX_HEADER_BYTES:
        raise InvalidMessage(f"headers have {size} bytes, more than {MAX_HEADER_BYTES}")


def _seconds(delay: object) -> float | None:
    if delay is None:
        return None
    if not isinstance(delay, timedelta):
        raise InvalidMessage(f"delay must be a timedelta, not {type(delay).__name__}")
    if delay > MAX_DELAY:
        raise InvalidMessage("delay is longer than ten years")
    return delay.total_seconds() if delay > timedelta(0) else None
