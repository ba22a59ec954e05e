"""Runs the Python and Node.js examples."""

import base64
import json
import os
import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection

import pytest
from conftest import ROOT, SERVERS, TEXTS, on, payload_of, run
from sqlalchemy import text
from standardwebhooks.webhooks import Webhook

SECRET = "whsec_" + base64.b64encode(bytes(range(32))).decode()
PAYLOADS = [f'{{"id":{number},"note":{json.dumps(note, ensure_ascii=False)}}}'.encode() for number, note in enumerate(TEXTS, 1)]


def python(db, *arguments):
    return run(sys.executable, ROOT / "examples/python/producer.py", *arguments, DATABASE_URL=db.driver_url).stdout.split()


def node(db, *arguments):
    return run("node", ROOT / f"examples/node/{db.dialect}.mjs", *arguments, DATABASE_URL=db.plain_url).stdout.split()


each_producer = pytest.mark.parametrize(
    ("db", "produce"), [("sqlite", python), *((kind, each) for kind in SERVERS for each in (python, node))], indirect=["db"]
)


@each_producer
def test_a_batch_a_rollback_and_a_delay(db, produce):
    db.migrate()
    ids = produce(db, *TEXTS)
    produce(db, "--rollback", "never")
    with db.delaying_by_an_hour(1):
        produce(db, "--delay", "3600", "later")
    published = db.drain()
    assert {key: payload_of(message) for key, message in published.items()} == dict(zip(ids, PAYLOADS, strict=True))
    assert published[ids[0]]["aggregate_id"] == "1"
    assert [note for (note,) in db.sql("SELECT note FROM orders ORDER BY id")] == [*TEXTS, "later"]


@each_producer
def test_a_repeated_request_commits_no_second_order(db, produce):
    db.migrate()
    produce(db, "--request-id", "r1", "--rollback", "never")
    assert len(produce(db, "--request-id", "r1", "a", "b")) == 2
    assert produce(db, "--request-id", "r1", "a", "b") == []
    assert len(produce(db, "--request-id", "r2", "c")) == 1
    assert [note for (note,) in db.sql("SELECT note FROM orders ORDER BY id")] == ["a", "b", "c"]
    assert sorted(json.loads(payload_of(message))["note"] for message in db.drain().values()) == ["a", "b", "c"]


@contextmanager
def example_consumer(db):
    """Runs consumer.py, and yields its URL."""
    env = os.environ | {"DATABASE_URL": db.driver_url, "WEBHOOK_SECRET": SECRET, "PORT": "0"}
    with subprocess.Popen([sys.executable, ROOT / "examples/python/consumer.py"], env=env, stdout=subprocess.PIPE) as consumer:
        try:
            yield consumer.stdout.readline().decode().split()[-1]
        finally:
            consumer.kill()


def redeliver(db, url, batch_size=None):
    batches = {"POSTHASTE_DESTINATION_BATCH_SIZE": str(batch_size)} if batch_size else {}
    db.sql("UPDATE outbox SET status = 0")
    db.relay(url, POSTHASTE_DESTINATION_SECRET=SECRET, **batches)
    assert db.sql("SELECT DISTINCT status FROM outbox") == [(1,)]


@on("postgres", "mysql", "sqlite")
def test_the_consumer_processes_a_redelivered_webhook_once(db):
    db.migrate()
    ids = python(db, *TEXTS)
    with example_consumer(db) as url:
        for _ in range(2):
            redeliver(db, url)
        unsigned = HTTPConnection(url.removeprefix("http://"), timeout=120)
        unsigned.request("POST", "/", "{}", {"webhook-id": "unsigned"})
        assert unsigned.getresponse().status == 401
    assert sorted(db.sql("SELECT message_id, body FROM received")) == sorted(zip(ids, PAYLOADS, strict=True))


# Outbox names and ids. Some differ only in case, or collide if they are joined, or are percent-encoded in an HTTP header.
IDENTITIES = [
    *((name, "invoice-1-paid") for name in [None, "tenant_a.outbox", "tenant_b.outbox", "Tenant_A.outbox"]),
    *(identity for separator in ["/", ":", ""] for identity in [(f"a{separator}b", "c"), ("a", f"b{separator}c")]),
    ("a", "1.0 é%2E"),
    ("a", "é" * 127),
]


def insert_identities(db):
    """Fills one outbox as if it were several: a direct INSERT can repeat a key, and can set the header. Returns the payloads."""
    payloads = [str(number).encode() for number in range(len(IDENTITIES))]
    insert = text("INSERT INTO outbox (event_type, payload, headers, idempotency_key) VALUES ('e', :payload, :headers, :key)")
    with db.engine.begin() as connection:
        for (name, key), payload in zip(IDENTITIES, payloads, strict=True):
            headers = json.dumps({"x-outbox-name": name} if name else {})
            connection.execute(insert, {"payload": payload, "headers": headers, "key": key})
    return payloads


@on(*SERVERS, "sqlite")
@pytest.mark.parametrize("batch_sizes", [(None, 100), (100, None)])
def test_the_consumer_deduplicates_by_outbox_and_id(db, batch_sizes):
    db.migrate()
    payloads = insert_identities(db)
    with example_consumer(db) as url:
        for batch_size in batch_sizes:
            redeliver(db, url, batch_size)
            assert sorted(body for (body,) in db.sql("SELECT body FROM received")) == sorted(payloads)


@on("sqlite")
def test_the_consumer_reads_the_outbox_name_and_payload_of_each_event(db):
    db.migrate()
    events = {"a": {"data": None}, "b": {"data_base64": "AP8="}, "c": {"outboxtombstone": True}}
    body = json.dumps([{"id": "invoice-1-paid", "outboxname": name, **event} for name, event in events.items()] * 2)
    now = datetime.now(UTC)
    headers = {
        "content-type": "application/cloudevents-batch+json",
        "webhook-id": "batch",
        "webhook-timestamp": str(int(now.timestamp())),
        "webhook-signature": Webhook(SECRET).sign("batch", now, body),
    }
    with example_consumer(db) as url:
        connection = HTTPConnection(url.removeprefix("http://"), timeout=120)
        connection.request("POST", "/", body, headers)
        assert connection.getresponse().status == 204
    assert db.sql("SELECT body FROM received ORDER BY rowid") == [(b"null",), (b"\0\xff",), (b"",)]


@on("sqlite")
@pytest.mark.parametrize("batch_sizes", [(None, 100), (100, None)])
def test_two_tenants_of_one_relay_can_use_the_same_key(db, batch_sizes):
    db.migrate()
    tenants = ["a_outbox", "b_outbox"]
    for table in tenants:
        db.table = table
        db.migrate()
        db.sql(f"INSERT INTO {table} (event_type, payload, idempotency_key) VALUES ('e', '\"{table}\"', 'invoice-1-paid')")
    with example_consumer(db) as url:
        for batch_size in batch_sizes:
            db.sql(*(f"UPDATE {table} SET status = 0" for table in tenants))
            batches = {"POSTHASTE_DESTINATION_BATCH_SIZE": str(batch_size)} if batch_size else {}
            db.relay(url, POSTHASTE_OUTBOXES="?_outbox", POSTHASTE_DESTINATION_SECRET=SECRET, **batches)
            assert [db.sql(f"SELECT status FROM {table}") for table in tenants] == [[(1,)], [(1,)]]
            assert sorted(json.loads(body) for (body,) in db.sql("SELECT body FROM received")) == tenants
