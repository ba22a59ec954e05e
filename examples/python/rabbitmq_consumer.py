"""Consumes a RabbitMQ queue. It stores each message once, and discards one that arrives after a later message of its key."""

import hashlib
import json
import os
from collections.abc import Mapping

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.spec import Basic, BasicProperties
from posthaste_client import Inbox, InvalidMessage
from sqlalchemy import BigInteger, Column, Connection, LargeBinary, MetaData, String, Table, Text, create_engine

MAX_BODY_BYTES = 1024 * 1024
QUEUE = os.environ["QUEUE"]

engine = create_engine(os.environ["DATABASE_URL"])
metadata = MetaData()
received = Table("received", metadata, Column("message_id", Text), Column("body", LargeBinary(MAX_BODY_BYTES)))
positions = Table("positions", metadata, Column("key_hash", String(64), primary_key=True), Column("latest", BigInteger))


def hash_of(key: list[str]) -> str:
    """A hash is exact in every collation."""
    return hashlib.sha256(json.dumps(key).encode()).hexdigest()


def advance(connection: Connection, headers: Mapping[str, object]) -> bool:
    """Records the message's position in its key. Returns False if the key is already past it."""
    position = str(headers.get("x-outbox-position", ""))
    if "x-outbox-aggregate-key" not in headers or not position.isdecimal():
        return True
    key = [str(headers.get(name, "")) for name in ("x-outbox-name", "x-outbox-aggregate-type", "x-outbox-aggregate-key")]

    # Rows from version 0.1.6 or earlier name no queue. A new consumer does not need this check.
    later = positions.select().where(positions.c.key_hash == hash_of(key), positions.c.latest > int(position))
    if connection.scalar(later) is not None:
        return False

    # Positions are comparable only within one key of one outbox, in one queue.
    key_hash = hash_of([QUEUE, *key])
    own = positions.c.key_hash == key_hash
    if connection.scalar(positions.select().where(own)) is None:
        connection.execute(positions.insert().values(key_hash=key_hash, latest=int(position)))
        return True
    # Only a lower position is stale. The inbox recognizes duplicates.
    update = positions.update().where(own, positions.c.latest <= int(position)).values(latest=int(position))
    return connection.execute(update).rowcount == 1


def process(message_id: str, headers: Mapping[str, object], body: bytes) -> str:
    """The inbox entry, the position and the effect commit together, or not at all."""
    # An id is unique only within its outbox.
    outbox = headers.get("x-outbox-name")
    consumer = f"rabbitmq-example/{outbox}" if outbox else "rabbitmq-example"
    with engine.connect() as connection:
        if not Inbox().first_time(connection, consumer, message_id):
            return "duplicate"
        if not advance(connection, headers):
            return "stale"
        connection.execute(received.insert().values(message_id=message_id, body=body))
        connection.commit()
        return "processed"


def on_message(channel: BlockingChannel, delivery: Basic.Deliver, properties: BasicProperties, body: bytes) -> None:
    assert delivery.delivery_tag is not None
    message_id = properties.message_id if isinstance(properties.message_id, str) else ""
    try:
        outcome = process(message_id, properties.headers or {}, body)
    except InvalidMessage:  # The inbox cannot record its id.
        channel.basic_reject(delivery.delivery_tag, requeue=False)
        return
    channel.basic_ack(delivery.delivery_tag)
    print(outcome, json.dumps(properties.message_id), flush=True)


def main() -> None:
    """An error ends the process. RabbitMQ then delivers the unacknowledged messages again."""
    metadata.create_all(engine)
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as broker:
        channel = broker.channel()
        # A second consumer waits as a standby. If both were active, one could overtake the other.
        channel.queue_declare(QUEUE, durable=True, arguments={"x-single-active-consumer": True})
        channel.basic_qos(prefetch_count=100)  # pika runs one callback at a time. An asynchronous client needs 1.
        channel.basic_consume(QUEUE, on_message)
        print(f"consuming {QUEUE}", flush=True)
        channel.start_consuming()


if __name__ == "__main__":
    main()
