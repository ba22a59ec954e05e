"""Converts what Celery would publish to a message that the relay publishes in the same form."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any, TypedDict

from kombu import serialization
from kombu.exceptions import EncodeError, SerializerNotInstalled

from .. import _fields
from .._errors import InvalidMessage
from .._json import ENCODER
from .._message import JsonText
from .overrides import Request
from .recorder import record

# The relay would turn these headers into properties, or dead-letter the message.
_PROPERTIES = frozenset({"replyto", "priority", "expiration"})
_RESERVED = frozenset({"cc", "bcc", "x-outbox-aggregate-key", "x-outbox-aggregate-type"})
_MAX_HEADER_DEPTH = 32


class TaskMessage(TypedDict):
    """The arguments of `Outbox.enqueue`."""

    event_type: str
    payload: str | bytes
    content_type: str
    headers: dict[str, str]
    delay: timedelta | None


def build_task(request: Request) -> TaskMessage:
    publication = record(request)
    arguments = publication.arguments

    # These can also come from the task, a route or the app.
    for name in ("compression", "immediate"):
        if arguments.get(name):
            raise InvalidMessage(f"the option {name!r} cannot be applied through an outbox; remove it")
    if arguments["delivery_mode"] not in (2, "persistent"):
        raise InvalidMessage("delivery_mode must be persistent, because the relay sets it for all messages")

    content_type, payload = _serialize(publication.body, arguments["serializer"])
    return TaskMessage(
        event_type=_queue_name(arguments),
        payload=payload,
        content_type=content_type,
        headers=_headers(arguments["headers"]) | _properties(arguments),
        delay=publication.delay,
    )


def _serialize(body: object, serializer: str) -> tuple[str, str | bytes]:
    try:
        content_type, encoding, payload = serialization.dumps(body, serializer)
    except (EncodeError, SerializerNotInstalled) as error:
        raise InvalidMessage(f"the serializer {serializer!r} cannot encode the task: {error}") from error

    # The relay sets no content encoding, so the worker assumes UTF-8.
    if encoding != "utf-8":
        raise InvalidMessage(f"the serializer {serializer!r} is binary, which the relay cannot declare; use json")
    return content_type, payload


def _queue_name(arguments: Mapping[str, Any]) -> str:
    """The relay publishes to the default exchange, so the route must lead to one known queue."""
    exchange = getattr(arguments["exchange"], "name", arguments["exchange"])
    routing_key = arguments["routing_key"]
    if not exchange and routing_key:
        return str(routing_key)

    for queue in arguments["declare"] or []:
        is_own_binding = queue.exchange.name == exchange and queue.routing_key == routing_key
        if is_own_binding and queue.exchange.type in ("direct", "topic"):
            return str(queue.name)
    raise InvalidMessage(
        f"the relay cannot publish through the exchange {exchange!r}; route the task by its queue alone"
    )


def _headers(given: Mapping[str, object]) -> dict[str, str]:
    headers = {}
    for name, value in given.items():
        lower = _fields.name("a header name", name).lower()
        # A task that forwards its own headers also forwards this one, which the relay sets again.
        if lower == "x-outbox-attempt":
            continue
        if lower in _RESERVED or _as_property(name) in _PROPERTIES:
            raise InvalidMessage(f"header {name!r} is reserved, because the relay or the broker interprets it")

        # Celery quotes the arguments for its log, without escaping what a database cannot store.
        if name in ("argsrepr", "kwargsrepr"):
            value = str(value).replace("\0", "\\x00").encode(errors="backslashreplace").decode()

        _check_value(f"header {name!r}", value, depth=0)
        headers[name] = value if isinstance(value, str) else JsonText(ENCODER.encode(value))

        # The relay dead-letters a message whose property is too long.
        if _as_property(name) == "correlationid" and headers[name]:
            _fields.key(f"header {name!r}", headers[name])
    return headers


def _as_property(header: str) -> str:
    """The relay ignores case, `-` and `_` when it matches a header with a property."""
    return header.lower().replace("-", "").replace("_", "")


def _check_value(field: str, value: object, depth: int) -> None:
    """Checks that a value passes through JSON and the relay's typed headers unchanged."""
    match value:
        case str():
            _fields.text(field, value)
        case dict() if depth < _MAX_HEADER_DEPTH:
            for key, item in value.items():
                _fields.key(f"a key in {field}", _fields.text(f"a key in {field}", key))
                _check_value(field, item, depth + 1)
        case list() | tuple() if depth < _MAX_HEADER_DEPTH:
            for item in value:
                _check_value(field, item, depth + 1)
        # PostgreSQL stores a large float as an integer, so both kinds of number have the same limit.
        case int() | float() if -(2**63) <= value < 2**63:
            pass
        case None:
            pass
        case _:
            raise InvalidMessage(
                f"{field} has a value of type {type(value).__name__} that cannot be sent; "
                f"use JSON values, with numbers of 64 bits and at most {_MAX_HEADER_DEPTH} levels"
            )


def _properties(arguments: Mapping[str, Any]) -> dict[str, str]:
    """The headers from which the relay sets properties. `expires` needs none, because the worker enforces it."""
    names = ("correlation_id", "reply_to")
    properties = {name: _fields.key(name, arguments[name]) for name in names if arguments.get(name)}
    if properties.get("reply_to") == "amq.rabbitmq.reply-to":
        raise InvalidMessage("reply_to cannot be amq.rabbitmq.reply-to, because the reply would go to the relay")

    # Logging libraries add their own correlation header, which then sets the property too.
    if "correlationid" in map(_as_property, arguments["headers"]):
        task_id = arguments["headers"]["id"]
        if properties.pop("correlation_id", task_id) != task_id:
            raise InvalidMessage("correlation_id cannot be both an option and a header")

    priority = arguments.get("priority")
    if priority is not None:
        if not isinstance(priority, int) or not 0 <= priority <= 255:
            raise InvalidMessage("priority must be an integer from 0 to 255")
        properties["priority"] = str(int(priority))
    return properties
