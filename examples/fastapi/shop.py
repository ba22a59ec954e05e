"""A service that announces paid orders, and invoices each of them once."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated

from fastapi import Depends, FastAPI, HTTPException, Request
from posthaste_client import DuplicateKey, Event, Inbox, InvalidWebhook, Outbox, parse_webhook
from sqlalchemy import String, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

SECRET = os.environ["WEBHOOK_SECRET"].strip()
engine = create_engine(os.environ["DATABASE_URL"])
Session = sessionmaker(engine)
outbox = Outbox()
inbox = Inbox()


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    state: Mapped[str] = mapped_column(String(20))


class Invoice(Base):
    __tablename__ = "invoices"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]


@asynccontextmanager
async def create_tables(app: FastAPI) -> AsyncIterator[None]:
    """A real service does this in its migrations."""
    with engine.begin() as connection:
        Base.metadata.create_all(connection)
        outbox.install(connection)
    yield


app = FastAPI(lifespan=create_tables)


@app.post("/orders", status_code=201)
def create_order() -> dict[str, int]:
    with Session.begin() as session:
        order = Order(state="new")
        session.add(order)
        session.flush()  # The event needs the generated id.
        outbox.enqueue(session, "order.created", {"id": order.id}, aggregate=("order", order.id))
        return {"id": order.id}


@app.post("/orders/{order_id}/pay", status_code=204)
def pay_order(order_id: int) -> None:
    # SQLite has no row locks, so a concurrent payment can get as far as the key. It is then rolled back.
    with suppress(DuplicateKey), Session.begin() as session:
        order = session.get(Order, order_id, with_for_update=True)
        if order is None:
            raise HTTPException(404)
        if order.state == "paid":
            return

        order.state = "paid"
        outbox.enqueue(
            session,
            "order.paid",
            {"id": order.id},
            aggregate=("order", order.id),
            idempotency_key=f"order.paid:{order.id}",
        )


async def verified_events(request: Request) -> list[Event]:
    try:
        return parse_webhook(await request.body(), request.headers, SECRET)
    except InvalidWebhook as error:
        raise HTTPException(401, str(error)) from error


@app.post("/events", status_code=204)
def receive(events: Annotated[list[Event], Depends(verified_events)]) -> None:
    with Session.begin() as session:
        for event in events:
            if event.event_type == "order.paid" and inbox.first_time(session, "invoicing", event):
                session.add(Invoice(order_id=event.json()["id"]))
