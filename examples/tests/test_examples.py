"""Runs the Python and Node.js examples."""

import base64
import json
import os
import subprocess
import sys
from http.client import HTTPConnection

import pytest
from conftest import ROOT, SERVERS, TEXTS, on, payload_of, run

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


@on("postgres", "mysql", "sqlite")
def test_the_consumer_processes_a_redelivered_webhook_once(db):
    db.migrate()
    ids = python(db, *TEXTS)
    env = os.environ | {"DATABASE_URL": db.driver_url, "WEBHOOK_SECRET": SECRET, "PORT": "0"}
    with subprocess.Popen([sys.executable, ROOT / "examples/python/consumer.py"], env=env, stdout=subprocess.PIPE) as consumer:
        try:
            url = consumer.stdout.readline().decode().split()[-1]
            for _ in range(2):
                db.sql("UPDATE outbox SET status = 0")
                db.relay(url, POSTHASTE_DESTINATION_SECRET=SECRET)
                assert db.sql("SELECT DISTINCT status FROM outbox") == [(1,)]
            unsigned = HTTPConnection(url.removeprefix("http://"), timeout=120)
            unsigned.request("POST", "/", "{}", {"webhook-id": "unsigned"})
            assert unsigned.getresponse().status == 401
        finally:
            consumer.kill()
    assert sorted(db.sql("SELECT message_id, body FROM received")) == sorted(zip(ids, PAYLOADS, strict=True))
