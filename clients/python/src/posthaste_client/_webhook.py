"""Turns a request from the relay into events."""

import re
from collections.abc import Mapping
from datetime import timedelta
from urllib.parse import unquote

from ._batch import decode_batch
from ._event import Event
from ._headers import RequestHeaders, message_headers, read_headers
from ._signature import Secret, decode_secrets, verify

_BATCH_ID = re.compile(r"batch_[\w-]{43}")


def parse_webhook(
    body: bytes | bytearray | memoryview | str,
    headers: RequestHeaders,
    secret: Secret,
    *,
    tolerance: timedelta = timedelta(minutes=5),
) -> list[Event]:
    """Verifies a request from the relay, and returns its events in order.

    Args:
        body: The body exactly as it was received.
        headers: All headers of the request.
        secret: The signing secret, the content of the relay's `secret_file`, or a list of secrets during a rotation.
        tolerance: How much the request's timestamp may differ from this machine's clock.

    Raises:
        InvalidWebhook: The request has no valid signature, is too old, or is malformed.
        ValueError: The secret is empty or malformed.
    """
    keys = decode_secrets(secret)
    if not isinstance(tolerance, timedelta):
        raise TypeError(f"tolerance must be a timedelta, not {type(tolerance).__name__}")
    if not isinstance(body, (bytes, bytearray, memoryview, str)):
        raise TypeError(f"the body must be the request's raw bytes, not {type(body).__name__}")
    raw_body = body.encode(errors="surrogateescape") if isinstance(body, str) else bytes(body)

    request = read_headers(headers)
    verify(raw_body, request, keys, tolerance)
    return decode_batch(raw_body) if _is_batch(request) else [_decode_single(raw_body, request)]


def _is_batch(request: Mapping[str, str]) -> bool:
    # A single message can have the content type of a batch, or a key that looks like a batch's id.
    if "x-outbox-message-id" in request:
        return False
    media_type = request.get("content-type", "").partition(";")[0].strip().lower()
    return media_type == "application/cloudevents-batch+json" or bool(_BATCH_ID.fullmatch(request["webhook-id"]))


def _decode_single(body: bytes, request: Mapping[str, str]) -> Event:
    def decoded(name: str) -> str:
        return unquote(request.get(name, ""))

    # The key of an adopted table may have no type.
    aggregate_type = decoded("x-outbox-aggregate-type")
    aggregate_id = decoded("x-outbox-aggregate-key")
    if aggregate_type:
        aggregate_id = aggregate_id.removeprefix(f"{aggregate_type}/")

    # The header is not signed, so it cannot override a signed payload.
    is_tombstone = not body and request.get("x-outbox-tombstone") == "true"
    return Event(
        id=decoded("webhook-id"),
        event_type=decoded("x-outbox-event-type"),
        aggregate=(aggregate_type, aggregate_id) if aggregate_id else None,
        headers=message_headers(request),
        payload=None if is_tombstone else body,
        content_type=request.get("content-type") or None,
        outbox=decoded("x-outbox-name") or None,
    )
