"""Validates a message before any SQL is sent, so that a refusal leaves the transaction usable."""

from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime, timedelta, timezone
from typing import NamedTuple

from . import _fields, _json
from ._errors import DuplicateKey, InvalidMessage, PayloadTooLarge
from ._trace import trace_headers
from ._updates import UpdatedValue

DEFAULT_MAX_PAYLOAD_BYTES = 1024 * 1024
MAX_HEADER_BYTES = 64 * 1024
MAX_DELAY = timedelta(days=3660)


@dataclass(slots=True)
class Message:
    """A message for `enqueue_all`. It takes the arguments of `Outbox.enqueue`, without the transaction."""

    event_type: str
    payload: object = None
    _: KW_ONLY
    aggregate: tuple[str, _fields.Id] | None = None
    headers: Mapping[str, str] | None = None
    idempotency_key: _fields.Id | None = None
    delay: timedelta | None = None
    due_at: datetime | None = None
    content_type: str | None = None


class CheckedMessage(NamedTuple):
    event_type: str
    payload: bytes | None
    aggregate_type: str
    aggregate_id: str
    headers: str | None
    content_type: str | None
    idempotency_key: str | None
    delay_seconds: float | None
    due_microseconds: int | None
    """The time since 1970."""
    unflushed: _json.JsonPayload | None
    """The payload, if it can be serialized only after the flush."""

    @property
    def content(self) -> tuple[str | bytes | None, ...]:
        """The first seven arguments of `outbox_enqueue`, in its order."""
        return self[:7]

    def flushed(self, max_payload_bytes: int) -> "CheckedMessage":
        if self.unflushed is None:
            return self
        body = _fields.utf8("payload", self.unflushed.after_flush())
        _check_size(body, max_payload_bytes)
        return self._replace(payload=body)


class JsonText(str):
    """A header's value that is already JSON. It is stored with its type, which the relay keeps for a Celery task."""


def updated_values(messages: Iterable[CheckedMessage]) -> list[UpdatedValue]:
    return [value for message in messages if message.unflushed for value in message.unflushed.updated_values]


def check_messages(messages: Iterable[Message], max_payload_bytes: int) -> list[CheckedMessage]:
    # A generator can change an object again after it has yielded the object's message.
    is_lazy = not isinstance(messages, (list, tuple))
    checked = []
    for index, message in enumerate(messages):
        if not isinstance(message, Message):
            raise InvalidMessage(f"messages[{index}] must be a Message, not {type(message).__name__}")
        try:
            checked.append(check_message(message, max_payload_bytes))
        except InvalidMessage as error:
            raise type(error)(f"messages[{index}]: {error}") from None

        if is_lazy and (payload := checked[-1].unflushed):
            for value in payload.updated_values:
                value.remember()

    for value in updated_values(checked):
        value.keep_if_superseded()

    keys = set()
    for key in filter(None, (each.idempotency_key for each in checked)):
        if key in keys:
            raise DuplicateKey(key)
        keys.add(key)
    return checked


def check_message(message: Message, max_payload_bytes: int) -> CheckedMessage:
    event_type = _fields.name("event_type", message.event_type)
    aggregate_type, aggregate_id = _aggregate(message.aggregate)
    key = None if message.idempotency_key is None else _fields.key("idempotency_key", message.idempotency_key)

    body, content_type, unflushed = _encode_payload(message.payload)
    _check_size(body, max_payload_bytes)

    if message.content_type is not None:
        content_type = _fields.name("content_type", message.content_type, may_be_empty=True)
        if body is not None and _json.is_json_type(content_type):
            _json.validate(body)

    headers = _encode_headers(message.headers)
    delay = _seconds(message.delay)
    due = _due_microseconds(message)
    return CheckedMessage(
        event_type, body, aggregate_type, aggregate_id, headers, content_type, key, delay, due, unflushed
    )


def _check_size(body: bytes | None, limit: int) -> None:
    if body is not None and len(body) > limit:
        raise PayloadTooLarge(f"payload has {len(body)} bytes, more than the limit of {limit} (max_payload_bytes)")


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


def _encode_payload(payload: object) -> tuple[bytes | None, str | None, _json.JsonPayload | None]:
    """Returns the payload's bytes, its default content type, and the payload if its bytes must wait for a flush."""
    if payload is None:
        return None, None, None
    if isinstance(payload, str):
        return _fields.utf8("payload", payload), "text/plain; charset=utf-8", None
    if isinstance(payload, (bytes, bytearray, memoryview)):
        return bytes(payload), "application/octet-stream", None

    document = _json.JsonPayload(payload)
    text = document.before_flush()
    if text is None:
        return None, "application/json", document
    return _fields.utf8("payload", text), "application/json", None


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


def _due_microseconds(message: Message) -> int | None:
    due_at = message.due_at
    if due_at is None:
        return None
    if message.delay is not None:
        raise InvalidMessage("a message can have delay or due_at, but not both")
    if not isinstance(due_at, datetime) or due_at.utcoffset() is None:
        raise InvalidMessage("due_at must be a datetime with a time zone")
    if due_at - datetime.now(timezone.utc) > MAX_DELAY:
        raise InvalidMessage("due_at is more than ten years away")
    return max(round(due_at.timestamp() * 1_000_000), 0)
