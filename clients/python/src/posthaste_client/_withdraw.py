"""The statements that withdraw a scheduled message."""

from uuid import UUID

from ._enqueue import SQLITE_NOW
from ._errors import InvalidMessage, PosthasteError
from ._names import Table
from ._script import Script, Statement

# IS TRUE leaves the primary key as the only usable index.
_WITHDRAWABLE = "(status = 0 AND {attempts} = 0 AND last_error IS NULL AND next_attempt_at > {now}) IS TRUE"


def check_id(message_id: object) -> UUID:
    try:
        return UUID(str(message_id))
    except ValueError:
        raise InvalidMessage("the message id must be the UUID that enqueue returned") from None


def withdraw(table: Table, message_id: UUID) -> Script[bool]:
    if table.dialect == "mysql":
        return (yield from _on_mysql(table, message_id))

    given, now = ("?::text::uuid", "clock_timestamp()") if table.dialect == "postgres" else ("?", SQLITE_NOW)
    condition = _WITHDRAWABLE.format(attempts="attempts", now=now)
    result = yield Statement(
        f"DELETE FROM {table.sql()} WHERE id = {given} AND {condition} RETURNING 1", [str(message_id)]
    )
    return bool(result.rows)


def _on_mysql(table: Table, message_id: UUID) -> Script[bool]:
    # With the whole primary key, the DELETE locks no gap beside the row.
    primary_key = [message_id.hex, (message_id.int >> 80) // 1000]
    row = f"FROM {table.sql()} WHERE id = UNHEX(?) AND created_ts = ?"
    condition = _WITHDRAWABLE.format(attempts="attempt_count", now="UTC_TIMESTAMP(6)")

    # Under REPEATABLE READ, a DELETE locks even a row that does not match, and the relay may have to settle that row.
    kept = yield Statement(f"SELECT 1 {row} AND NOT ({condition})", primary_key)
    if kept.rows:
        return False

    result = yield Statement(f"DELETE {row} AND {condition}", primary_key)
    if result.affected not in (0, 1):
        raise PosthasteError("the driver did not report whether a row was deleted; roll the transaction back")
    return result.affected == 1
