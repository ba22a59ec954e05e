"""Creates one order per note, and enqueues its event in the same transaction."""

import argparse
import json
import os

from sqlalchemy import Column, Connection, Integer, MetaData, Table, Text, create_engine, insert, text

orders = Table("orders", MetaData(), Column("id", Integer, primary_key=True), Column("note", Text, nullable=False))

ENQUEUE = {
    "postgresql": """
        SELECT outbox_enqueue(
            event_type => 'order.created', payload => :payload, aggregate_type => 'order', aggregate_id => :order_id,
            content_type => 'application/json', delay => make_interval(secs => :delay))""",
    "mysql": "CALL outbox_enqueue('order.created', :payload, 'order', :order_id, NULL, 'application/json', NULL, :delay)",
    "sqlite": """
        INSERT INTO outbox (event_type, payload, aggregate_type, aggregate_id, content_type, next_attempt_at)
        VALUES ('order.created', :payload, 'order', :order_id, 'application/json',
                CAST(((julianday('now') - 2440587.5) * 86400 + nullif(:delay, 0)) * 1000 AS INTEGER))
        RETURNING id""",
}


def create_order(connection: Connection, note: str, delay: float) -> str:
    """Returns the id of the order's message."""
    primary_key = connection.execute(insert(orders).values(note=note)).inserted_primary_key
    assert primary_key is not None
    order_id = primary_key.id
    payload = json.dumps({"id": order_id, "note": note}, ensure_ascii=False, separators=(",", ":"))
    enqueue = text(ENQUEUE[connection.dialect.name])
    return str(connection.scalar(enqueue, {"payload": payload, "order_id": order_id, "delay": delay}))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("notes", nargs="+")
    parser.add_argument("--delay", type=float, default=0, help="seconds before the events are published")
    parser.add_argument("--rollback", action="store_true", help="roll back instead of committing")
    args = parser.parse_args()

    engine = create_engine(os.environ["DATABASE_URL"])
    orders.create(engine, checkfirst=True)
    with engine.connect() as connection:
        for note in args.notes:
            print(create_order(connection, note, args.delay))
        if args.rollback:
            connection.rollback()
        else:
            connection.commit()


if __name__ == "__main__":
    main()
