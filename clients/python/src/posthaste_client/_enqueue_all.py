"""The statements that enqueue many messages. They store what a loop over `enqueue` would."""

import secrets
import time
from collections.abc import Iterator
from uuid import UUID

from ._enqueue import MYSQL_MICROSECONDS_UNTIL, POSTGRES_DELAY_UNTIL, enqueue, returned_id
from ._json import ENCODER
from ._json_layout import has_inexact_number, refuse_json_layout
from ._message import CheckedMessage
from ._names import Table, parse_table
from ._script import Dialect, Script, Statement, as_hex

_CHUNK_BYTES = 1024 * 1024
# What a message takes in a statement, apart from its content.
_ROW_BYTES = 200
_TEXT = "CONVERT(UNHEX(?) USING utf8mb4)"


def enqueue_all(outbox: str, dialect: Dialect, messages: list[CheckedMessage]) -> Script[list[str]]:
    table = parse_table(outbox, dialect)
    # SQLite has no round trips to save.
    if dialect == "sqlite" or len(messages) < 2:
        return _one_by_one(outbox, dialect, messages)
    return _on_postgres(table, messages) if dialect == "postgres" else _on_mysql(outbox, table, messages)


def _one_by_one(outbox: str, dialect: Dialect, messages: list[CheckedMessage]) -> Script[list[str]]:
    ids = []
    for message in messages:
        ids.append((yield from enqueue(outbox, dialect, message)))
    return ids


def _chunks(messages: list[CheckedMessage], max_bytes: int) -> Iterator[list[CheckedMessage]]:
    """A message that exceeds the limit gets its own statement."""
    start = used = 0
    for index, message in enumerate(messages):
        size = _ROW_BYTES + sum(
            len(value.encode() if isinstance(value, str) else value) for value in message.content if value
        )
        if used and used + size > max_bytes:
            yield messages[start:index]
            start, used = index, 0
        used += size
    yield messages[start:]


def _on_postgres(table: Table, messages: list[CheckedMessage]) -> Script[list[str]]:
    sql = f"""
        SELECT {table.sql("enqueue")}(m->>0, substring(?::bytea FROM (m->>1)::integer FOR (m->>2)::integer),
            m->>3, m->>4, (m->>5)::jsonb, m->>6, m->>7,
            coalesce(make_interval(secs => (m->>8)::float8), {POSTGRES_DELAY_UNTIL.format("m->>9")}))::text
        FROM jsonb_array_elements(?::text::jsonb) WITH ORDINALITY AS messages(m, place) ORDER BY place"""

    ids = []
    for chunk in _chunks(messages, _CHUNK_BYTES):
        result = yield Statement(sql, _postgres_values(chunk))
        ids += [returned_id(result.rows[index : index + 1], each.idempotency_key) for index, each in enumerate(chunk)]
    return ids


def _postgres_values(messages: list[CheckedMessage]) -> tuple[bytes, str]:
    """Drivers disagree about arrays, so the payloads are bound as one binary value, and the rest as JSON text."""
    rows = []
    start = 1
    for message in messages:
        event_type, payload, *texts = message.content
        length = None if payload is None else len(payload)
        rows.append([event_type, start, length, *texts, message.delay_seconds, message.due_microseconds])
        start += length or 0
    return b"".join(message.payload or b"" for message in messages), ENCODER.encode(rows)


def _on_mysql(outbox: str, table: Table, messages: list[CheckedMessage]) -> Script[list[str]]:
    """Inserts the rows directly, because the procedure takes only one message per call."""
    if any(message.payload and has_inexact_number(message.payload) for message in messages):
        yield from refuse_json_layout(table)

    session = yield Statement("SELECT @@max_allowed_packet, LAST_INSERT_ID()")
    max_packet, insert_id = (int(str(value)) for value in session.rows[0])

    ids = []
    # Hexadecimal text has twice the size of the values.
    for chunk in _chunks(messages, min(_CHUNK_BYTES, max_packet // 3)):
        if (yield from _record_keys(table, chunk)):
            ids += yield from _insert_rows(table, chunk)
            yield Statement("DO LAST_INSERT_ID(?)", [insert_id])
        else:
            # A producer may not read the keys, so only the procedure can tell which one is used.
            ids += yield from _one_by_one(outbox, "mysql", chunk)
    return ids


def _record_keys(table: Table, messages: list[CheckedMessage]) -> Script[bool]:
    """Records all the idempotency keys. If one is used, it records none, and returns `False`."""
    keys = [as_hex(message.idempotency_key) for message in messages if message.idempotency_key is not None]
    if not keys:
        return True

    yield Statement("SAVEPOINT posthaste_keys")
    rows = ", ".join(["(UNHEX(?))"] * len(keys))
    result = yield Statement(f"INSERT IGNORE INTO {table.sql('key')} (idempotency_key) VALUES {rows}", keys)
    if result.affected != len(keys):
        yield Statement("ROLLBACK TO SAVEPOINT posthaste_keys")
    return result.affected == len(keys)


def _insert_rows(table: Table, messages: list[CheckedMessage]) -> Script[list[str]]:
    ids = _ascending_ids(len(messages))
    rows = []
    values: list[object] = []
    for message_id, message in zip(ids, messages, strict=True):
        event_type, _, *texts = message.content
        payload = b"null" if message.payload is None else message.payload
        # A JSON column refuses binary values.
        body = _TEXT if _is_utf8(payload) else "UNHEX(?)"
        due, due_value = _mysql_due_time(message)
        rows.append(f"(UNHEX(?), {_TEXT}, {body}, {_TEXT}, {_TEXT}, {_TEXT}, {_TEXT}, UNHEX(?), {due}, ?)")
        values += [message_id.hex, *map(as_hex, [event_type, payload, *texts]), due_value, message.payload is None]

    columns = "id, event_type, payload, aggregate_type, aggregate_id, headers, content_type, idempotency_key"
    yield Statement(
        f"INSERT INTO {table.sql()} ({columns}, next_attempt_at, tombstone) VALUES {', '.join(rows)}", values
    )
    return list(map(str, ids))


def _mysql_due_time(message: CheckedMessage) -> tuple[str, int | None]:
    after = "UTC_TIMESTAMP(6) + INTERVAL {} MICROSECOND"
    if message.delay_seconds is not None:
        return after.format("?"), round(message.delay_seconds * 1_000_000)
    if message.due_microseconds is not None:
        return after.format(f"NULLIF(GREATEST({MYSQL_MICROSECONDS_UNTIL}, 0), 0)"), message.due_microseconds
    return "?", None


def _ascending_ids(count: int) -> list[UUID]:
    """UUIDs of version 7. An outbox without a sequence orders the rows of one statement by id."""
    milliseconds = time.time_ns() // 1_000_000
    version_and_variant = 0x7000_8000_0000_0000_0000
    random_bits = 0x0FFF_3FFF_FFFF_FFFF_FFFF
    endings = sorted(secrets.randbits(80) & random_bits for _ in range(count))
    return [UUID(int=milliseconds << 80 | version_and_variant | ending) for ending in endings]


def _is_utf8(payload: bytes) -> bool:
    try:
        payload.decode()
    except UnicodeDecodeError:
        return False
    return True
