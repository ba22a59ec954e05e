"""Runs the Python consumer for RabbitMQ."""

import hashlib
import os
import subprocess
import sys
import threading
import uuid
from contextlib import contextmanager

import pika
from conftest import PROGRAMS, ROOT, SERVERS, on

BROKER = os.environ["POSTHASTE_TEST_RABBITMQ"]


@contextmanager
def example_consumer(db, queue):
    """Runs the consumer, and yields a function that returns its next outcome."""
    env = os.environ | {"DATABASE_URL": db.driver_url, "AMQP_URL": BROKER, "QUEUE": queue}
    env["PYTHONPATH"] = str(ROOT / "clients/python/src")
    command = [sys.executable, PROGRAMS / "examples/python/rabbitmq_consumer.py"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as consumer:
        watchdog = threading.Timer(300, consumer.kill)
        watchdog.start()
        try:
            assert consumer.stdout.readline() == f"consuming {queue}\n"
            yield lambda: consumer.stdout.readline().split()[0]
        finally:
            watchdog.cancel()
            consumer.kill()
            with pika.BlockingConnection(pika.URLParameters(BROKER)) as broker:
                broker.channel().queue_delete(queue)


@on(*SERVERS, "sqlite")
def test_duplicates_and_stale_messages_are_discarded(db):
    queue = f"posthaste_test_{uuid.uuid4().hex}"
    db.migrate()

    def enqueue(key, payload):
        return db.cli("enqueue", "--event-type", queue, "--aggregate", key, "--payload", payload).stdout.strip()

    def relay():
        db.relay(BROKER, POSTHASTE_SEND_POSITION="true")

    other_key, old, new = enqueue("order/b", "other"), enqueue("order/B", "old"), enqueue("order/B", "new")
    db.cli("cancel", other_key, old)
    with example_consumer(db, queue) as outcome:
        relay()
        assert outcome() == "processed"
        for command, message, expected in [
            ("redrive", old, "stale"),
            ("replay", new, "duplicate"),
            ("redrive", other_key, "processed"),
        ]:
            db.cli(command, message)
            relay()
            assert outcome() == expected
        enqueue("order/B", "newest")
        relay()
        assert outcome() == "processed"
    assert sorted(body for (body,) in db.sql("SELECT body FROM received")) == [b"new", b"newest", b"other"]


@on("sqlite")
def test_a_message_is_not_stale_because_another_queue_is_ahead(db):
    created, paid = (f"posthaste_test_{uuid.uuid4().hex}" for _ in range(2))
    db.migrate()
    with pika.BlockingConnection(pika.URLParameters(BROKER)) as broker:
        for queue in (created, paid):
            broker.channel().queue_declare(queue, durable=True, arguments={"x-single-active-consumer": True})
            db.cli("enqueue", "--event-type", queue, "--aggregate", "order/7", "--payload", "{}")
    db.relay(BROKER, POSTHASTE_SEND_POSITION="true")

    for queue in (paid, created):
        with example_consumer(db, queue) as outcome:
            assert outcome() == "processed"


@on("sqlite")
def test_an_invalid_id_does_not_end_the_process(db):
    queue = f"posthaste_test_{uuid.uuid4().hex}"
    db.migrate()
    with example_consumer(db, queue) as outcome, pika.BlockingConnection(pika.URLParameters(BROKER)) as broker:
        channel = broker.channel()
        for message_id in (None, "", "valid"):
            channel.basic_publish("", queue, b"{}", pika.BasicProperties(message_id=message_id))
        assert outcome() == "processed"


@on("sqlite")
def test_a_position_that_was_stored_without_a_queue_still_applies(db):
    queue = f"posthaste_test_{uuid.uuid4().hex}"
    db.migrate()
    with example_consumer(db, queue) as outcome, pika.BlockingConnection(pika.URLParameters(BROKER)) as broker:
        # The row that the example of 0.1.6 writes.
        key_hash = hashlib.sha256(b'["", "order", "7"]').hexdigest()
        db.sql(f"INSERT INTO positions (key_hash, latest) VALUES ('{key_hash}', 5)")

        channel = broker.channel()
        for position, expected in [("4", "stale"), ("5", "processed"), ("7", "processed"), ("6", "stale")]:
            headers = {"x-outbox-aggregate-type": "order", "x-outbox-aggregate-key": "7", "x-outbox-position": position}
            channel.basic_publish("", queue, b"{}", pika.BasicProperties(message_id=position, headers=headers))
            assert outcome() == expected
