import json
import os

import pytest
from orders import Order, create_order
from sqlalchemy import create_engine, select, text
from sqlalchemy.orm import Session

NOTE = "it's \"C:\\new\" 100% :name ? 🦀"


@pytest.fixture
def session():
    """Closing the session rolls back what the test did not commit."""
    with Session(create_engine(os.environ["DATABASE_URL"])) as session:
        yield session


def enqueued(session, order_id):
    query = text("SELECT event_type, payload FROM outbox WHERE aggregate_id = :id ORDER BY seq")
    return [(row.event_type, json.loads(bytes(row.payload))) for row in session.execute(query, {"id": str(order_id)})]


def test_enqueues_an_event(session):
    order = create_order(session, NOTE, "request-1")
    assert enqueued(session, order.id) == [("order.created", {"note": NOTE})]


def test_a_rollback_enqueues_nothing(session):
    order_id = create_order(session, NOTE, "request-1").id
    session.rollback()
    assert enqueued(session, order_id) == []


def test_a_commit_keeps_the_event(session):
    order = create_order(session, NOTE, "request-2")
    session.commit()
    assert len(enqueued(session, order.id)) == 1


def test_a_repeated_request_keeps_the_outer_transaction(session):
    first = create_order(session, "repeated", "request-3")
    assert create_order(session, "repeated", "request-3") is None
    assert session.scalars(select(Order).filter_by(note="repeated")).all() == [first]
    assert len(enqueued(session, first.id)) == 1
