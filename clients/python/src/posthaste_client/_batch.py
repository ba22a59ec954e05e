"""Decodes the body of a webhook batch, which is a JSON array of CloudEvents."""

import base64
import json
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote

from ._errors import InvalidWebhook
from ._event import Event
from ._headers import lower_case_headers
from ._json import DECODER

_WHITESPACE = re.compile(r"[ \t\r\n]*")


def decode_batch(body: bytes) -> list[Event]:
    try:
        text = body.decode()
        items = DECODER.decode(text)
        if not isinstance(items, list) or not all(isinstance(item, dict) and item for item in items):
            raise ValueError("it is not an array of events")
        return [_decode_event(item, data) for item, data in zip(items, _raw_data(text), strict=True)]
    except (ValueError, RecursionError) as error:
        raise InvalidWebhook(f"the batch is malformed: {error}") from None


def _decode_event(item: dict[str, Any], data: str | None) -> Event:
    encoded = str(item.get("outboxencoded", "")).split(",")

    def attribute(name: str) -> str:
        value = item.get(name, "")
        if not isinstance(value, str):
            raise ValueError(f"an event's {name} is not a string")
        return unquote(value) if name in encoded else value

    if not attribute("id"):
        raise ValueError("an event has no id")

    payload = None
    if data is not None:
        payload = data.encode()
    elif "data_base64" in item:
        payload = base64.b64decode(attribute("data_base64"), validate=True)

    headers = _decode_headers(attribute("outboxheaders"))
    headers.pop("content-type", None)
    own_outbox = headers.pop("x-outbox-name", None)
    return Event(
        id=attribute("id"),
        event_type=attribute("type"),
        aggregate=(attribute("outboxaggregatetype"), attribute("subject")) if attribute("subject") else None,
        headers=headers,
        payload=payload,
        content_type=attribute("datacontenttype") or None,
        outbox=attribute("outboxname") or own_outbox or None,
    )


def _decode_headers(text: str) -> dict[str, str]:
    """Gives the names the form that they have when a message is sent alone."""
    given = json.loads(text or "{}")
    if not isinstance(given, dict):
        raise ValueError("an event's outboxheaders is not an object")
    return lower_case_headers(given.items())


def _raw_data(text: str) -> Iterator[str | None]:
    """Yields the source of each event's `data` in a valid batch. Parsing and serializing it would change its bytes."""
    position = text.find("{")
    while position >= 0:
        data = None
        while text[position] != "}":
            name, colon = _read_value(text, position + 1)
            _, position = _read_value(text, colon + 1)
            if name == "data":
                data = text[colon + 1 : position]
        yield data
        position = text.find("{", position)


def _read_value(text: str, position: int) -> tuple[object, int]:
    """Returns the next value, and the position of the punctuation after it."""
    value, end = DECODER.raw_decode(text, _skip_whitespace(text, position))
    return value, _skip_whitespace(text, end)


def _skip_whitespace(text: str, position: int) -> int:
    match = _WHITESPACE.match(text, position)
    return match.end() if match else position
