"""The producer's interface."""

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from uuid import UUID

from . import _install, _testing
from ._adapters import run, run_async
from ._enqueue import enqueue
from ._enqueue_all import enqueue_all
from ._event import EnqueuedMessage
from ._fields import Id
from ._message import DEFAULT_MAX_PAYLOAD_BYTES, CheckedMessage, Message, check_message, check_messages
from ._names import parse_table, possible_tables
from ._script import Operation
from ._withdraw import check_id, withdraw


class _BaseOutbox:
    def __init__(self, name: str = "outbox", *, max_payload_bytes: int = DEFAULT_MAX_PAYLOAD_BYTES) -> None:
        """Takes the name that the relay has in `--table`, such as `outbox` or `billing.events`."""
        if not isinstance(max_payload_bytes, int) or max_payload_bytes < 0:
            raise ValueError("max_payload_bytes must be a non-negative integer")
        self._tables = possible_tables(name)
        self._name = name
        self._max_payload_bytes = max_payload_bytes

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._name!r})"

    def owns_table(self, table: str, schema: str | None = None) -> bool:
        """Whether a table is this outbox, or one of its side tables, partitions or branches.

        A schema tool must ignore these tables. Schemas are compared only if both the table and the outbox name one.
        """
        return any(own.owns(table) for own in self._tables if schema is None or own.schema in (None, schema))

    def _enqueueing(self, message: CheckedMessage) -> Operation[str]:
        return lambda dialect: enqueue(self._name, dialect, message.flushed(self._max_payload_bytes))

    def _enqueueing_all(self, messages: list[CheckedMessage]) -> Operation[list[str]]:
        limit = self._max_payload_bytes
        return lambda dialect: enqueue_all(self._name, dialect, [message.flushed(limit) for message in messages])

    def _withdrawing(self, message_id: str | UUID) -> Operation[bool]:
        checked = check_id(message_id)
        return lambda dialect: withdraw(parse_table(self._name, dialect), checked)


class Outbox(_BaseOutbox):
    """Enqueues messages in the caller's transaction. It holds no connection, and threads can share it.

    The methods take a SQLAlchemy session or connection, a Django connection, or a connection or cursor of psycopg,
    PyMySQL, mysqlclient or sqlite3. They never commit or roll back.
    """

    def enqueue(
        self,
        transaction: object,
        event_type: str,
        payload: object = None,
        *,
        aggregate: tuple[str, Id] | None = None,
        headers: Mapping[str, str] | None = None,
        idempotency_key: Id | None = None,
        delay: timedelta | None = None,
        due_at: datetime | None = None,
        content_type: str | None = None,
    ) -> str:
        """Adds a message to the transaction, and returns its UUID. A session's pending writes are flushed first.

        Args:
            transaction: The session or connection that makes the change.
            event_type: What happened, such as `order.paid`.
            payload: Bytes and strings are sent unchanged, and other values as JSON. `None` makes a tombstone.
            aggregate: The ordering key, such as `("order", 7)`. Messages without one are unordered.
            headers: Headers to publish with the message. The current trace context is added.
            idempotency_key: Identifies this event, and is published as its id.
            delay: The time before publishing. Later messages of the same aggregate wait too.
            due_at: When to publish, by the database's clock, instead of `delay`. It must have a time zone.
            content_type: Replaces the default for the payload's type.

        Raises:
            InvalidMessage: The message breaks a rule. The transaction is still usable.
            DuplicateKey: The idempotency key was already used. The transaction is still usable.
            NoTransaction: The message would be committed by itself.
        """
        message = Message(
            event_type,
            payload,
            aggregate=aggregate,
            headers=headers,
            idempotency_key=idempotency_key,
            delay=delay,
            due_at=due_at,
            content_type=content_type,
        )
        checked = check_message(message, self._max_payload_bytes)
        return run(transaction, self._enqueueing(checked), atomic=True, messages=[checked])

    def enqueue_all(self, transaction: object, messages: Iterable[Message]) -> list[str]:
        """Adds messages in order with few statements, and returns their UUIDs. All are validated first.

        Raises:
            InvalidMessage: A message breaks a rule. Nothing was enqueued, and the transaction is still usable.
            DuplicateKey: A key was already used. Roll back, because a part of the batch may have been written.
            NoTransaction: The messages would be committed by themselves.
        """
        checked = check_messages(messages, self._max_payload_bytes)
        return run(transaction, self._enqueueing_all(checked), atomic=True, messages=checked)

    def withdraw(self, transaction: object, message_id: str | UUID) -> bool:
        """Deletes a scheduled message in the transaction, and returns whether it did. It needs the withdrawer's grants.

        The message must be pending and not yet due, and have no attempt or error. Its idempotency key stays used.
        If it falls due before the commit, it may still be sent.

        Raises:
            InvalidMessage: The id is not a UUID.
            NoTransaction: The deletion would be committed by itself.
        """
        return run(transaction, self._withdrawing(message_id), atomic=True)

    def enqueued(self, connection: object) -> list[EnqueuedMessage]:
        """For tests: returns the outbox's messages in order, including those of the connection's open transaction."""
        return run(connection, lambda dialect: _testing.enqueued(parse_table(self._name, dialect)))

    def clear(self, connection: object) -> None:
        """For tests: deletes all messages, idempotency keys and inbox entries."""
        run(connection, lambda dialect: _testing.clear(parse_table(self._name, dialect)))

    def install(self, connection: object) -> None:
        """Creates the outbox and its inbox, unless they exist. MySQL commits an open transaction when it does so.

        A new outbox gets the search indexes and the history. An existing one does not.

        Raises:
            ValueError: The installer cannot support the outbox's name.
            PosthasteError: Another table has that name.
        """
        run(connection, lambda dialect: _install.install(parse_table(self._name, dialect)))

    def uninstall(self, connection: object) -> None:
        """Drops the outbox and its inbox. This deletes all messages, including pending ones."""
        run(connection, lambda dialect: _install.uninstall(parse_table(self._name, dialect)))


class AsyncOutbox(_BaseOutbox):
    """`Outbox` for asyncpg, and for the asynchronous sessions and connections of SQLAlchemy and psycopg."""

    async def enqueue(
        self,
        transaction: object,
        event_type: str,
        payload: object = None,
        *,
        aggregate: tuple[str, Id] | None = None,
        headers: Mapping[str, str] | None = None,
        idempotency_key: Id | None = None,
        delay: timedelta | None = None,
        due_at: datetime | None = None,
        content_type: str | None = None,
    ) -> str:
        """See `Outbox.enqueue`. If the call is cancelled, roll the transaction back."""
        message = Message(
            event_type,
            payload,
            aggregate=aggregate,
            headers=headers,
            idempotency_key=idempotency_key,
            delay=delay,
            due_at=due_at,
            content_type=content_type,
        )
        checked = check_message(message, self._max_payload_bytes)
        return await run_async(transaction, self._enqueueing(checked), atomic=True, messages=[checked])

    async def enqueue_all(self, transaction: object, messages: Iterable[Message]) -> list[str]:
        """See `Outbox.enqueue_all`. If the call is cancelled, roll the transaction back."""
        checked = check_messages(messages, self._max_payload_bytes)
        return await run_async(transaction, self._enqueueing_all(checked), atomic=True, messages=checked)

    async def withdraw(self, transaction: object, message_id: str | UUID) -> bool:
        """See `Outbox.withdraw`. If the call is cancelled, roll the transaction back."""
        return await run_async(transaction, self._withdrawing(message_id), atomic=True)

    async def enqueued(self, connection: object) -> list[EnqueuedMessage]:
        """See `Outbox.enqueued`."""
        return await run_async(connection, lambda dialect: _testing.enqueued(parse_table(self._name, dialect)))

    async def clear(self, connection: object) -> None:
        """See `Outbox.clear`."""
        await run_async(connection, lambda dialect: _testing.clear(parse_table(self._name, dialect)))

    async def install(self, connection: object) -> None:
        """See `Outbox.install`."""
        await run_async(connection, lambda dialect: _install.install(parse_table(self._name, dialect)))

    async def uninstall(self, connection: object) -> None:
        """See `Outbox.uninstall`."""
        await run_async(connection, lambda dialect: _install.uninstall(parse_table(self._name, dialect)))
