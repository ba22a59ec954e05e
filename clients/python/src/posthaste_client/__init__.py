"""The Python client of Posthaste, a transactional outbox.

`Outbox` enqueues messages in your database transaction. `parse_webhook` verifies the relay's requests, and `Inbox`
recognizes repeated deliveries.
"""

from ._errors import DuplicateKey, InvalidMessage, InvalidWebhook, NoTransaction, PayloadTooLarge, PosthasteError
from ._event import EnqueuedMessage, Event
from ._inbox import AsyncInbox, Inbox
from ._message import Message
from ._outbox import AsyncOutbox, Outbox
from ._webhook import parse_webhook

__all__ = [
    "AsyncInbox",
    "AsyncOutbox",
    "DuplicateKey",
    "EnqueuedMessage",
    "Event",
    "Inbox",
    "InvalidMessage",
    "InvalidWebhook",
    "Message",
    "NoTransaction",
    "Outbox",
    "PayloadTooLarge",
    "PosthasteError",
    "parse_webhook",
]
