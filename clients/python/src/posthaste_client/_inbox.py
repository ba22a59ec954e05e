"""Deduplication of messages for consumers."""

from . import _fields
from ._adapters import run, run_async
from ._errors import PosthasteError
from ._event import Event
from ._names import Table, parse_table, possible_tables
from ._script import Operation, Script, Statement, as_hex


class _BaseInbox:
    def __init__(self, name: str = "outbox") -> None:
        """Takes the name of the outbox in the consumer's database. The inbox is the table `<name>_inbox`."""
        possible_tables(name)
        self._name = name

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._name!r})"

    def _recording(self, consumer: str, event: Event | _fields.Id) -> Operation[bool]:
        consumer = _fields.name("consumer", consumer)
        # An id is unique only within its outbox.
        if isinstance(event, Event) and event.outbox:
            consumer = f"{consumer}/{event.outbox}"

        consumer = _fields.key("consumer, with the name of the outbox,", consumer)
        message_id = _fields.key("message id", event.id if isinstance(event, Event) else event)
        return lambda dialect: _record(parse_table(self._name, dialect), consumer, message_id)


class Inbox(_BaseInbox):
    """Records the messages that a consumer has handled. It takes the same transactions as `Outbox`."""

    def first_time(self, transaction: object, consumer: str, event: Event | _fields.Id) -> bool:
        """Records an event or a message id for a consumer, and returns whether it is new.

        Apply the event in the same transaction. If another open transaction has recorded it, the call waits for that.

        Raises:
            InvalidMessage: The consumer's name or the id is empty or too long.
            NoTransaction: The entry would be committed by itself.
        """
        return run(transaction, self._recording(consumer, event), atomic=True)


class AsyncInbox(_BaseInbox):
    """`Inbox` for the transactions that `AsyncOutbox` takes."""

    async def first_time(self, transaction: object, consumer: str, event: Event | _fields.Id) -> bool:
        """See `Inbox.first_time`. If the call is cancelled, roll the transaction back."""
        return await run_async(transaction, self._recording(consumer, event), atomic=True)


def _record(table: Table, consumer: str, message_id: str) -> Script[bool]:
    """Both statements need only the INSERT privilege, and a conflict leaves the transaction usable."""
    target = f"{table.sql('inbox')} (consumer, message_id)"
    if table.dialect == "mysql":
        # IGNORE would also truncate a value, but the lengths have been checked.
        sql = f"INSERT IGNORE INTO {target} VALUES (UNHEX(?), UNHEX(?))"
        result = yield Statement(sql, [as_hex(consumer), as_hex(message_id)])
        if result.affected not in (0, 1):
            raise PosthasteError("the driver did not report whether the entry is new; roll the transaction back")
        return result.affected == 1

    sql = f"INSERT INTO {target} VALUES (?, ?) ON CONFLICT DO NOTHING RETURNING 1"
    result = yield Statement(sql, [consumer, message_id])
    return bool(result.rows)
