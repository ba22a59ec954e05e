"""Reads the headers of a webhook request, in the forms that web frameworks provide."""

from collections.abc import Iterable, Mapping
from typing import Any, Protocol
from urllib.parse import unquote

_CLOUD_EVENTS = frozenset(
    f"ce-{name}"
    for name in ("specversion", "id", "source", "type", "time", "subject", "partitionkey", "traceparent", "tracestate")
)
_TRANSPORT = frozenset(
    {
        "authorization",
        "connection",
        "content-length",
        "content-type",
        "host",
        "transfer-encoding",
        "webhook-id",
        "webhook-signature",
        "webhook-timestamp",
        "x-outbox-aggregate-key",
        "x-outbox-aggregate-type",
        "x-outbox-attempt",
        "x-outbox-event-type",
        "x-outbox-message-id",
        "x-outbox-name",
        "x-outbox-tombstone",
    }
)


class _HasItems(Protocol):
    def items(self) -> Iterable[tuple[Any, Any]]: ...


RequestHeaders = _HasItems | Iterable[tuple[str | bytes, str | bytes]]


def read_headers(headers: RequestHeaders) -> dict[str, str]:
    pairs = headers.items() if hasattr(headers, "items") else headers
    return lower_case_headers((_decode(name), _decode(value)) for name, value in pairs if value is not None)


def lower_case_headers(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Puts the names in lower case. The values of a repeated name are joined, as in HTTP."""
    headers: dict[str, str] = {}
    for given_name, value in pairs:
        name = given_name.lower()
        headers[name] = f"{headers[name]}, {value}" if name in headers else value
    return headers


def _decode(value: object) -> str:
    """The relay sends UTF-8, which most servers decode as Latin-1."""
    text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
    try:
        return text.encode("latin-1").decode()
    except UnicodeError:
        return text


def message_headers(request: Mapping[str, str]) -> dict[str, str]:
    """Removes the headers that the relay and its HTTP client have added."""
    added = set(_TRANSPORT)
    if request.get("accept") == "*/*":
        added.add("accept")
    if request.get("user-agent", "").startswith("posthaste/"):
        added.add("user-agent")
    if _has_relays_cloud_event(request):
        added |= _CLOUD_EVENTS
    return {name: value for name, value in request.items() if name not in added}


def _has_relays_cloud_event(request: Mapping[str, str]) -> bool:
    """The relay puts the message id into `ce-id`. It encodes an id with control characters twice."""
    event_id = unquote(request.get("ce-id", ""))
    return unquote(request["webhook-id"]) in (event_id, unquote(event_id))
