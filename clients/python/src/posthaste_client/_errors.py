"""The package's exceptions. Errors of the database driver are passed on unchanged."""


class PosthasteError(Exception):
    """The base class of the package's exceptions."""


class InvalidMessage(PosthasteError, ValueError):
    """The message breaks a rule. Nothing was enqueued, and the transaction is still usable."""


class PayloadTooLarge(InvalidMessage):
    """The payload exceeds the outbox's `max_payload_bytes`."""


class DuplicateKey(PosthasteError):
    """The idempotency key was already used. The transaction is usable after `enqueue`, but not after `enqueue_all`."""

    def __init__(self, key: str) -> None:
        super().__init__(key)
        self.key = key

    def __str__(self) -> str:
        return f"the idempotency key {self.key!r} was already used, so this message was not enqueued"


class NoTransaction(PosthasteError):
    """The statement would not be part of the caller's transaction. Nothing was written."""


class InvalidWebhook(PosthasteError):
    """The request has no valid signature, is too old, or is malformed. Answer it with 401."""
