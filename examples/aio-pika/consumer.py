"""Keeps the state of each order, from its events in RabbitMQ. It applies each event once, and in order."""

import asyncio
import json
import logging
import os
from contextlib import suppress
from functools import partial

import aio_pika
from aio_pika.abc import AbstractChannel, AbstractIncomingMessage, AbstractQueue
from posthaste_client import AsyncInbox, InvalidMessage
from psycopg_pool import AsyncConnectionPool

AMQP_URL = os.environ["AMQP_URL"]
DATABASE_URL = os.environ["DATABASE_URL"]
EXCHANGE = os.environ.get("EXCHANGE", "events")
QUEUE = os.environ.get("QUEUE", "tracking")
RETRY_SECONDS = 1
STATES = {"order.created": "created", "order.paid": "paid", "order.shipped": "shipped"}

inbox = AsyncInbox()
log = logging.getLogger("tracking")


class PoisonMessage(Exception):
    """No retry can help with this message."""


def parse_order_id(body: bytes) -> int:
    try:
        order_id = json.loads(body)["id"]
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise PoisonMessage("the payload is not a JSON object with an id") from error
    if type(order_id) is not int or abs(order_id) >= 2**63:
        raise PoisonMessage("the order's id is not a 64-bit integer")
    return order_id


async def apply(pool: AsyncConnectionPool, message: AbstractIncomingMessage) -> None:
    state = STATES.get(message.type or message.routing_key or "")
    if state is None:
        return
    order_id = parse_order_id(message.body)

    # An id is unique only within its outbox.
    outbox = message.headers.get("x-outbox-name")
    consumer = f"tracking/{outbox!s}" if outbox else "tracking"

    async with pool.connection() as connection, connection.transaction():
        if await inbox.first_time(connection, consumer, message.message_id or ""):
            await connection.execute(
                "INSERT INTO order_states (id, state) VALUES (%s, %s) ON CONFLICT (id) DO UPDATE SET state = excluded.state",
                [order_id, state],
            )


async def handle(pool: AsyncConnectionPool, message: AbstractIncomingMessage) -> None:
    """Keeps the message between attempts, because a requeued one can lose its place."""
    while True:
        try:
            await apply(pool, message)
        except (PoisonMessage, InvalidMessage) as error:
            log.error("rejected %r: %s", message.message_id, error)
            return await message.reject(requeue=False)
        except Exception as error:
            log.warning("retrying %r: %r", message.message_id, error)
            await asyncio.sleep(RETRY_SECONDS)
        else:
            return await message.ack()


async def declare(channel: AbstractChannel) -> AbstractQueue:
    exchange = await channel.declare_exchange(EXCHANGE, "topic", durable=True)
    rejected = await channel.declare_queue(f"{QUEUE}.rejected", durable=True, arguments={"x-queue-type": "quorum"})
    queue = await channel.declare_queue(
        QUEUE,
        durable=True,
        arguments={
            "x-queue-type": "quorum",
            "x-single-active-consumer": True,
            "x-delivery-limit": 1_000_000,
            "x-dead-letter-exchange": "",
            "x-dead-letter-routing-key": rejected.name,
        },
    )
    await queue.bind(exchange, "order.#")
    return queue


async def consume(pool: AsyncConnectionPool) -> None:
    """Runs until the channel closes, or the broker cancels the subscription."""
    async with await aio_pika.connect(AMQP_URL) as connection:
        channel = await connection.channel()
        ended = asyncio.Event()
        channel.close_callbacks.add(lambda *_: ended.set())
        (await channel.get_underlay_channel()).on_consumer_cancel_callbacks.add(lambda _: ended.set())

        queue = await declare(channel)
        await channel.set_qos(prefetch_count=1)  # With more, aio-pika runs several handlers at once.
        await queue.consume(partial(handle, pool))
        log.info("consuming %s", QUEUE)
        await ended.wait()


async def main() -> None:
    async with AsyncConnectionPool(DATABASE_URL, min_size=1, open=False) as pool:
        while True:
            try:
                await consume(pool)
            except Exception as error:
                log.warning("the connection to the broker failed: %r", error)
            await asyncio.sleep(RETRY_SECONDS)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with suppress(KeyboardInterrupt):
        asyncio.run(main())
