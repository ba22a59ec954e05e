"""Creates one order per note, and enqueues its event in the same transaction."""

import argparse
import json
import os
import sys

from sqlalchemy import Column, Connection, Integer, MetaData, Table, Text, create_engine, insert, text

orders = Table("orders", MetaData(), Column("id", Integer, primary_key=True), Column("note", Text, nullable=False))

ENQUEUE = {
    "postgresql": """
        SELECT outbox_enqueue(
            event_type => 'order.created', payload => :payload, aggregate_type => 'order', aggregate_id => :order_id,
            content_type => 'application/json', idempotency_key => :key, delay => make_interval(secs => :delay))""",
    "mysql": "CALL outbox_enqueue('order.created', :payload, 'order', :order_id, NULL, 'application/json', :key, :delay)",
    "sqlite": """
        INSERT INTO outbox (event_type, payload, aggregate_type, aggregate_id, content_type, idempotency_key, next_attempt_at)
        SELECT 'order.created', :payload, 'order', :order_id, 'application/json', :key,
               CAST(((julianday('now') - 2440587.5) * 86400 + nullif(:delay, 0)) * 1000 AS INTEGER)
        WHERE NOT EXISTS (SELECT 1 FROM outbox_key WHERE idempotency_key = :key)
        RETURNING id""",
}


def create_order(connection: Connection, note: str, delay: float, key: str | None) -> str | None:
    """Returns the id of the order's message, or None for a repeated idempotency key. The caller must then roll back."""
    primary_key = connection.execute(insert(orders).values(note=note)).inserted_primary_key
    assert primary_key is not None
    order_id = primary_key.id
    payload = json.dumps({"id": order_id, "note": note}, ensure_ascii=False, separators=(",", ":"))
    enqueue = text(ENQUEUE[connection.dialect.name])
    message_id = connection.scalar(enqueue, {"payload": payload, "order_id": order_id, "delay": delay, "key": key})
    if message_id is None:
        return None
    if key and connection.dialect.name == "sqlite":
        connection.execute(text("INSERT INTO outbox_key (idempotency_key) VALUES (:key)"), {"key": key})
    return str(message_id)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("notes", nargs="+")
    parser.add_argument("--delay", type=float, default=0, help="seconds before the events are published")
    parser.add_argument("--request-id", help="makes a repetition of the command change nothing")
    parser.add_argument("--rollback", action="store_true", help="roll back instead of committing")
    args = parser.parse_args()

    engine = create_engine(os.environ["DATABASE_URL"])
    orders.create(engine, checkfirst=True)
    with engine.connect() as connection:
        for index, note in enumerate(args.notes):
            message_id = create_order(connection, note, args.delay, f"{args.request_id}/{index}" if args.request_id else None)
            if message_id is None:
                connection.rollback()
                print("repeated request: nothing was changed", file=sys.stderr)
                return
            print(message_id)
        if args.rollback:
            connection.rollback()
        else:
            connection.commit()


if __name__ == "__main__":
    main()
