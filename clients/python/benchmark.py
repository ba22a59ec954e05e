"""Compares `enqueue` with the hand-written call, and with `enqueue_all`: python benchmark.py SQLALCHEMY_URL…

It installs an outbox in each database, and rolls its messages back.
"""

import json
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import closing
from timeit import timeit

from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

from posthaste_client import Message, Outbox

ROUNDS = 200
CALLS = 100
BATCH_ROUNDS = 5
BATCH = 10_000
PAYLOAD = {"id": 7, "state": "paid", "total": "12.50", "note": "x" * 450}
BY_HAND = {
    "postgresql": "SELECT outbox_enqueue('order.paid', {}, 'order', {}, NULL, 'application/json', NULL, NULL)",
    "mysql": "CALL outbox_enqueue('order.paid', {}, 'order', {}, NULL, 'application/json', NULL, NULL)",
    "sqlite": "INSERT INTO outbox (event_type, payload, aggregate_type, aggregate_id, content_type)"
    " VALUES ('order.paid', {}, 'order', {}, 'application/json') RETURNING id",
}

outbox = Outbox()


def microseconds(call: Callable[[], object]) -> float:
    start = time.perf_counter()
    for _ in range(CALLS):
        call()
    return (time.perf_counter() - start) / CALLS * 1e6


def compare(name: str, transaction: object, by_hand: Callable[[], object]) -> None:
    def by_client() -> object:
        return outbox.enqueue(transaction, "order.paid", PAYLOAD, aggregate=("order", 7))

    rounds = [(microseconds(by_hand), microseconds(by_client)) for _ in range(ROUNDS)]
    baseline = statistics.median(hand for hand, _ in rounds)
    ratio = statistics.median(client / hand for hand, client in rounds)
    print(f"{name}: {baseline:.0f} µs by hand, ratio {ratio:.2f}")

    def by_batch() -> object:
        return outbox.enqueue_all(
            transaction, [Message("order.paid", PAYLOAD, aggregate=("order", 7)) for _ in range(BATCH)]
        )

    gain = statistics.median(timeit(by_client, number=BATCH) / timeit(by_batch, number=1) for _ in range(BATCH_ROUNDS))
    print(f"{name}: enqueue_all is {gain:.1f} times as fast as the loop")


def measure(url: str) -> None:
    engine = create_engine(url)
    with engine.begin() as connection:
        outbox.install(connection)

    template = BY_HAND[engine.name]
    with Session(engine) as session:
        named = template.format(":payload", ":id")

        def through_session() -> object:
            return session.scalar(text(named), {"payload": json.dumps(PAYLOAD), "id": "7"})

        compare(f"SQLAlchemy with {engine.driver}", session, through_session)
        session.rollback()

    with closing(engine.raw_connection()) as pooled:
        placeholder = "?" if engine.name == "sqlite" else "%s"
        positional = template.format(placeholder, placeholder)

        def through_driver() -> object:
            with closing(pooled.cursor()) as cursor:
                cursor.execute(positional, [json.dumps(PAYLOAD), "7"])
                return cursor.fetchall()

        compare(engine.driver, pooled.driver_connection, through_driver)


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        measure(argument)
