from concurrent.futures import ThreadPoolExecutor

from shop import SECRET, Invoice, Session, outbox
from sqlalchemy import select


def test_a_repeated_payment_produces_one_event(client):
    order = client.post("/orders").json()
    with ThreadPoolExecutor() as threads:
        for response in threads.map(client.post, [f"/orders/{order['id']}/pay"] * 4):
            response.raise_for_status()

    with Session() as session:
        events = [(message.event_type, message.json()) for message in outbox.enqueued(session)]
    assert events == [("order.created", order), ("order.paid", order)]


def test_a_redelivered_payment_is_invoiced_once(client, posthaste, monkeypatch):
    order = client.post("/orders").json()
    client.post(f"/orders/{order['id']}/pay")

    monkeypatch.setenv("POSTHASTE_DESTINATION_SECRET", SECRET)
    relay = ["relay", "--to", f"{client.base_url}/events", "--drain", "--strict"]
    posthaste(*relay)
    posthaste("replay", "--event-type", "order.paid", "--yes")
    posthaste(*relay, "--set", "batch_size=10")

    with Session() as session:
        assert session.scalars(select(Invoice.order_id)).all() == [order["id"]]


def test_an_unsigned_request_is_refused(client):
    assert client.post("/events", json={"id": 1}).status_code == 401
