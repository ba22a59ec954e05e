"""The statements that enqueue a message."""

import math
from functools import lru_cache

from ._errors import DuplicateKey, PosthasteError
from ._json_layout import has_inexact_number, refuse_json_layout
from ._message import CheckedMessage
from ._names import parse_table
from ._script import Dialect, Script, Statement, as_hex

SQLITE_NOW = "round((julianday('now') - 2440587.5) * 86400000)"
MYSQL_MICROSECONDS_UNTIL = "(? - TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)))"
# The difference of two times would have days, whose length depends on the session's time zone.
POSTGRES_DELAY_UNTIL = "make_interval(secs => ({})::float8 / 1e6 - date_part('epoch', clock_timestamp()))"

_AFTER_DELAY = {"postgres": "?::text::interval", "mysql": "?", "sqlite": f"{SQLITE_NOW} + ?"}
_AT_TIME = {
    "postgres": POSTGRES_DELAY_UNTIL.format("?::bigint"),
    "mysql": f"{MYSQL_MICROSECONDS_UNTIL} / 1e6",
    "sqlite": f"nullif(max((? + 999) / 1000, {SQLITE_NOW}), {SQLITE_NOW})",
}
_ENQUEUE = {
    # The casts select the overload that every release has. Headers are bound as text, which no JSON codec changes.
    "postgres": (
        "SELECT {routine}(?::text, ?::bytea, ?::text, ?::text, ?::text::jsonb, ?::text, ?::text, {due})::text"
    ),
    "mysql": "CALL {routine}(UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), {due})",
    "sqlite": (
        "INSERT INTO {outbox} (event_type, payload, aggregate_type, aggregate_id, headers, content_type,"
        " idempotency_key, next_attempt_at)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, CAST({due} AS INTEGER))"
        " RETURNING id"
    ),
}
_INSERT_KEY = "INSERT INTO {keys} (idempotency_key) VALUES (?) ON CONFLICT DO NOTHING RETURNING 1"


def enqueue(outbox: str, dialect: Dialect, message: CheckedMessage) -> Script[str]:
    if dialect == "mysql" and message.payload and has_inexact_number(message.payload):
        yield from refuse_json_layout(parse_table(outbox, dialect))

    key = message.idempotency_key
    # SQLite has no routine that would record the key.
    if dialect == "sqlite" and key is not None:
        recorded = yield Statement(_fill(_INSERT_KEY, outbox, dialect), [key])
        if not recorded.rows:
            raise DuplicateKey(key)

    due = _AFTER_DELAY if message.due_microseconds is None else _AT_TIME
    result = yield Statement(_fill(_ENQUEUE[dialect], outbox, dialect, due[dialect]), _values(message, dialect))
    return returned_id(result.rows, key)


def returned_id(rows: list[list[str | None]], key: str | None) -> str:
    match rows:
        case [[str(message_id)]]:
            return message_id
        case [[None]] if key is not None:
            raise DuplicateKey(key)
        case _:
            raise PosthasteError("the database returned no message id; roll the transaction back")


@lru_cache(maxsize=1024)
def _fill(template: str, outbox: str, dialect: Dialect, due: str = "") -> str:
    table = parse_table(outbox, dialect)
    return template.format(outbox=table.sql(), routine=table.sql("enqueue"), keys=table.sql("key"), due=due)


def _values(message: CheckedMessage, dialect: Dialect) -> tuple[object, ...]:
    content = map(as_hex, message.content) if dialect == "mysql" else message.content
    delay = message.delay_seconds
    if delay is None:
        return *content, message.due_microseconds
    if dialect == "mysql":
        return *content, delay
    return *content, math.ceil(delay * 1000) if dialect == "sqlite" else f"{delay:.6f} seconds"
