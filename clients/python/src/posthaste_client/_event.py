"""Messages as a consumer or a test reads them."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any


@dataclass(frozen=True, kw_only=True)
class _Content:
    event_type: str
    aggregate: tuple[str, str] | None
    """The type and id that form the ordering key, or `None` for an unordered message."""
    headers: Mapping[str, str]
    payload: bytes | None
    """The bytes that were enqueued, or `None` for a tombstone."""
    content_type: str | None

    def text(self) -> str:
        """Decodes the payload as UTF-8. Raises `ValueError` for a tombstone or for other bytes."""
        if self.payload is None:
            raise ValueError("the message is a tombstone, which has no payload")
        return self.payload.decode()

    def json(self, **options: Any) -> Any:
        """Parses the payload with `json.loads`, which takes options such as `parse_float=Decimal`."""
        return json.loads(self.text(), **options)


@dataclass(frozen=True, kw_only=True)
class Event(_Content):
    """A message that a webhook delivered. The names in `headers` are in lower case.

    The signature of a single message covers only `id` and the bytes of `payload`. That of a batch covers every field.
    """

    id: str
    """The message id: by default the idempotency key, or else the UUID. It is the same in each delivery."""
    outbox: str | None = None
    """The outbox's name, if the relay serves several. An id is unique only within its outbox."""


@dataclass(frozen=True, kw_only=True)
class EnqueuedMessage(_Content):
    """A message in the outbox's table."""

    id: str
    """The UUID that `enqueue` returned."""
    idempotency_key: str | None
    due_at: datetime | None
    """When a delayed message may be published."""
