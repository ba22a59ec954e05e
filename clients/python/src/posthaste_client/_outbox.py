"""The producer's interface."""

from collections.abc import Mapping
from datetime import timedelta

from . import _install, _testing
from ._adapters import run, run_async
from ._enqueue import enqueue
from ._event import EnqueuedMessage
from ._fields import Id
from ._message import DEFAULT_MAX_PAYLOAD_BYTES, build_message
from ._names import parse_table, possible_tables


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
            content_type: Replaces the default for the payload's type.

        Raises:
            InvalidMessage: The message breaks a rule. The transaction is still usable.
            DuplicateKey: The idempotency key was already used. The transaction is still usable.
            NoTransaction: The message would be committed by itself.
        """
        message = build_message(
            event_type,
            payload,
            aggregate=aggregate,
            headers=headers,
            idempotency_key=idempotency_key,
            delay=delay,
            content_type=content_type,
            max_payload_bytes=self._max_payload_bytes,
        )
        return run(transaction, lambda dialect: enqueue(self._name, dialect, message), atomic=True)

    def enqueued(self, connection: object) -> list[EnqueuedMessage]:
        """For tests: returns the outbox's messages in order, including those of the connection's open transaction."""
        return run(connection, lambda dialect: _testing.enqueued(parse_table(self._name, dialect)))

    def clear(self, connection: object) -> None:
        """For tests: deletes all messages, idempotency keys and inbox entries."""
        run(connection, lambda dialect: _testing.clear(parse_table(self._name, dialect)))

    def install(self, connection: object) -> None:
        """Creates the outbox and its inbox, unless they exist. MySQL commits an open transaction when it does so.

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
        content_type: str | None = None,
    ) -> str:
        """See `Outbox.enqueue`. If the call is cancelled, roll the transaction back."""
        message = build_message(
            event_type,
            payload,
            aggregate=aggregate,
            headers=headers,
            idempotency_key=idempotency_key,
            delay=delay,
            content_type=content_type,
            max_payload_bytes=self._max_payload_bytes,
        )
        return await run_async(transaction, lambda dialect: enqueue(self._name, dialect, message), atomic=True)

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
