"""The behaviour of <table>_enqueue with real drivers."""

import asyncio
import time
import uuid
from datetime import timedelta

import asyncpg
import pytest
from conftest import SERVERS, TEXTS, on, payload_of
from psycopg.types.json import Json, Jsonb
from sqlalchemy import NullPool, create_engine, func, select
from sqlalchemy.exc import DBAPIError

BINARY = bytes(range(256))
NUMBER = '{"b":12345678901234567.89,  "a":"\\u00e9\\""}'


@on(*SERVERS)
def test_payloads_keep_their_bytes_and_order(db):
    db.migrate()
    payloads = [*TEXTS, NUMBER, "", "null", None, BINARY, b"\\x41", b"a\xc3", b"\xed\xa0\x80", "é" * 100_000]
    began = time.time()
    with db.engine.begin() as connection:
        ids = [db.enqueue(connection, payload=payload, aggregate_type="🦀", aggregate_id=7) for payload in payloads]
    published = db.drain()
    assert list(published) == ids
    assert list(map(payload_of, published.values())) == [each.encode() if isinstance(each, str) else each for each in payloads]
    assert published[ids[0]]["aggregate_type"] == "🦀"
    for message_id in map(uuid.UUID, ids):
        assert message_id.version == 7
        assert began - 60 < (message_id.int >> 80) / 1000 < time.time() + 60


@on("postgres")
def test_each_driver_resolves_the_right_overload(db):
    db.migrate()
    as_text, as_bytes, expected = (NUMBER.encode(), None), (BINARY, None), {}
    for driver in ("psycopg", "psycopg2"):
        with create_engine(db.url.set(drivername=f"postgresql+{driver}"), poolclass=NullPool).begin() as connection:
            for key in (7, 2**70, "7", uuid.uuid4(), None):
                optional = {"aggregate_type": "t", "aggregate_id": key, "headers": "{}", "delay": timedelta(0)}
                expected[db.enqueue(connection, payload=NUMBER, **optional)] = as_text
                expected[db.enqueue(connection, payload=BINARY, **optional)] = as_bytes
            for key in (uuid.uuid4(), uuid.uuid4().int):
                expected[db.enqueue(connection, payload=BINARY, aggregate_type="t", aggregate_id=7, idempotency_key=key)] = as_bytes
                assert db.enqueue(connection, idempotency_key=str(key)) is None
            expected[connection.scalar(select(func.outbox_enqueue("e", NUMBER, "t", 7)))] = as_text
    with db.engine.begin() as connection:
        expected[db.enqueue(connection, payload=Json(NUMBER, dumps=str))] = (NUMBER.encode(), "application/json")
        expected[db.enqueue(connection, payload=Jsonb([1]), content_type="a/b", headers=Jsonb({}))] = (b"[1]", "a/b")

    async def with_server_inferred_types():
        connection = await asyncpg.connect(db.plain_url)
        call = "SELECT outbox_enqueue($1, $2, $3, $4, $5, $6, $7, $8)"
        expected[await connection.fetchval(call, "e", NUMBER, "t", "7", "{}", None, "k", timedelta(-1))] = as_text
        expected[await connection.fetchval("SELECT outbox_enqueue('e', $1::bytea)", BINARY)] = as_bytes
        typed = call.replace("$7", "$7::uuid")
        expected[await connection.fetchval(typed, "e", NUMBER, "t", "7", "{}", None, uuid.uuid4(), None)] = as_text
        await connection.close()

    asyncio.run(with_server_inferred_types())
    published = {key: (payload_of(message), message["content_type"]) for key, message in db.drain().items()}
    assert published == {str(key): value for key, value in expected.items()}


@on(*SERVERS)
def test_a_repeated_key_leaves_the_transaction_usable(db):
    db.migrate()
    ids = [db.cli("enqueue", "--event-type", "e", "--idempotency-key", "é").stdout.strip()]
    with db.engine.connect() as connection:
        assert db.enqueue(connection, idempotency_key="k")
        connection.rollback()
        ids.append(db.enqueue(connection, idempotency_key="k"))
        assert [db.enqueue(connection, idempotency_key=key) for key in ("k", "é")] == [None, None]
        ids += [db.enqueue(connection, idempotency_key=key) for key in ("K", "k ", "", "")]
        connection.commit()
    assert set(db.drain()) == set(ids)


@on("mysql", "mariadb")
def test_a_refused_message_does_not_use_up_its_key(db):
    db.migrate("--payload", "json")
    ids = set()
    for key, connect in (("autocommit", db.autocommit), ("transaction", db.engine.begin)):
        with connect() as connection:
            ids.add(db.enqueue(connection))
            for payload in ("not JSON", BINARY):
                with pytest.raises(DBAPIError, match="JSON|payload"):
                    db.enqueue(connection, payload=payload, idempotency_key=key)
            ids.add(db.enqueue(connection, payload='"🦀"', idempotency_key=key))
    published = db.drain()
    assert set(published) == ids
    assert set(map(payload_of, published.values())) == {None, '"🦀"'.encode()}


@on(*SERVERS)
def test_an_invalid_argument_is_named(db):
    db.migrate()
    invalid = {
        "event_type": [None, "", "x" * 129],
        "aggregate_type": ["x" * 129],
        "aggregate_id": ["without a type"],
        "headers": ["[]"],
        "content_type": ["x" * 129],
        "idempotency_key": ["é" * 128],
        "delay": ["1800000000"],
    }
    with db.autocommit() as connection:
        for name, values in invalid.items():
            for value in values:
                with pytest.raises(DBAPIError) as refused:
                    db.enqueue(connection, **{"idempotency_key": "k", name: value})
                assert name in str(refused.value.orig).split("CONTEXT")[0]
        valid = db.enqueue(connection, event_type="é" * 128, idempotency_key="k")
    assert list(db.drain()) == [valid]


@on("postgres")
def test_only_an_idle_relay_is_notified(db):
    db.migrate()
    with db.autocommit() as listener:
        listener.exec_driver_sql('LISTEN "public.outbox"')
        enqueue = "SELECT outbox_enqueue('e')"
        db.sql(enqueue, "UPDATE outbox_wake SET idle = true", "SELECT pg_notify('public.outbox', 'now idle')", enqueue)
        notifications = listener.connection.driver_connection.notifies(timeout=120, stop_after=2)
        assert [notification.payload for notification in notifications] == ["now idle", ""]
