"""The statements that enqueue a message."""

import math
from functools import lru_cache

from ._errors import DuplicateKey, PosthasteError
from ._json_layout import has_inexact_number, refuse_json_layout
from ._message import Message
from ._names import parse_table
from ._script import Dialect, Script, Statement, as_hex

_ENQUEUE = {
    # The casts select the overload that every release has. Headers are bound as text, which no JSON codec changes.
    "postgres": (
        "SELECT {routine}(?::text, ?::bytea, ?::text, ?::text, ?::text::jsonb, ?::text, ?::text,"
        " ?::text::interval)::text"
    ),
    "mysql": "CALL {routine}(UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), UNHEX(?), ?)",
    "sqlite": (
        "INSERT INTO {outbox} (event_type, payload, aggregate_type, aggregate_id, headers, content_type,"
        " idempotency_key, next_attempt_at)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, CAST(round((julianday('now') - 2440587.5) * 86400000) + ? AS INTEGER))"
        " RETURNING id"
    ),
}
_INSERT_KEY = "INSERT INTO {keys} (idempotency_key) VALUES (?) ON CONFLICT DO NOTHING RETURNING 1"


def enqueue(outbox: str, dialect: Dialect, message: Message) -> Script[str]:
    if dialect == "mysql" and message.payload and has_inexact_number(message.payload):
        yield from refuse_json_layout(parse_table(outbox, dialect))

    key = message.idempotency_key
    # SQLite has no routine that would record the key.
    if dialect == "sqlite" and key is not None:
        recorded = yield Statement(_fill(_INSERT_KEY, outbox, dialect), [key])
        if not recorded.rows:
            raise DuplicateKey(key)

    result = yield Statement(_fill(_ENQUEUE[dialect], outbox, dialect), _values(message, dialect))
    match result.rows:
        case [[str(message_id)]]:
            return message_id
        case [[None]] if key is not None:
            raise DuplicateKey(key)
        case _:
            raise PosthasteError("the database returned no message id; roll the transaction back")


@lru_cache(maxsize=1024)
def _fill(template: str, outbox: str, dialect: Dialect) -> str:
    table = parse_table(outbox, dialect)
    return template.format(outbox=table.sql(), routine=table.sql("enqueue"), keys=table.sql("key"))


def _values(message: Message, dialect: Dialect) -> tuple[object, ...]:
    content = message[:-1]
    delay = message.delay_seconds
    if dialect == "mysql":
        return *map(as_hex, content), delay
    if delay is None:
        return *content, None
    return *content, math.ceil(delay * 1000) if dialect == "sqlite" else f"{delay:.6f} seconds"
