"""Payloads with a changed object, whose UPDATE sets further columns."""

import asyncio

import pytest
from sqlalchemy import Column, Computed, Integer, event, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, Session, column_property, mapped_column
from sqlmodel import Field, Relationship, SQLModel
from support import on

from posthaste_client import AsyncOutbox, Message, Outbox

outbox = Outbox()
VERSION = Column("version", Integer, nullable=False)
BEFORE = dict(id=1, amount=1, in_python=0, in_sql=0, doubled=2, version=1, owner_id=None)
AFTER = BEFORE | dict(amount=5, in_python=7, in_sql=1, doubled=10, version=2)


class Owner(SQLModel, table=True):
    id: int | None = Field(None, primary_key=True)


class Cart(SQLModel, table=True):
    __mapper_args__ = {"version_id_col": VERSION}
    id: int | None = Field(None, primary_key=True)
    amount: int = 1
    in_python: int = Field(0, sa_column_kwargs={"onupdate": lambda: 7})
    in_sql: int = Field(0, sa_column_kwargs={"onupdate": text("in_sql + 1")})
    doubled: int | None = Field(None, sa_column=Column(Integer, Computed("amount * 2", persisted=True)))
    version: int | None = Field(None, sa_column=VERSION)
    owner_id: int | None = Field(None, foreign_key="owner.id")
    owner: Owner | None = Relationship()


class Base(MappedAsDataclass, DeclarativeBase):
    metadata = SQLModel.metadata


class Note(Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True)
    amount: Mapped[int] = mapped_column(default=1)
    edits: Mapped[int] = mapped_column(default=0, onupdate=text("edits + 1"))
    doubled: Mapped[int] = column_property(amount + amount)


@pytest.fixture
def session(db):
    db.migrate()
    SQLModel.metadata.create_all(db.engine)
    with Session(db.engine) as session:
        session.add_all([Cart(id=1), Note(id=1)])
        session.commit()
        yield session


def payloads(session):
    return [message.json() for message in outbox.enqueued(session)]


@on("sqlite", "postgres", "mysql")
def test_a_model_has_its_values_after_the_flush(session):
    cart = session.get(Cart, 1)
    outbox.enqueue(session, "e", cart)
    cart.amount = 5
    outbox.enqueue_all(session, [Message("e", cart), Message("e", {"carts": [cart]})])
    assert payloads(session) == [BEFORE, AFTER, {"carts": [AFTER]}]


def test_an_async_session_loads_them_too(db, session):
    async def change():
        engine = create_async_engine(db.url_for("aiosqlite"))
        async with AsyncSession(engine) as own, own.begin():
            cart = await own.get(Cart, 1)
            cart.amount = 5
            await AsyncOutbox().enqueue(own, "e", cart)
        await engine.dispose()

    asyncio.run(change())
    assert payloads(session) == [AFTER]


def test_an_expression_and_a_relationship_set_their_columns(session):
    cart = session.get(Cart, 1)
    cart.amount = Cart.amount + 4
    cart.owner = Owner()
    outbox.enqueue(session, "e", cart)
    assert payloads(session) == [AFTER | {"owner_id": 1}]


def test_a_listener_can_set_a_column(session, request):
    def set_amount(mapper, connection, cart):
        cart.amount = 5

    event.listen(Cart, "before_update", set_amount)
    request.addfinalizer(lambda: event.remove(Cart, "before_update", set_amount))
    cart = session.get(Cart, 1)
    cart.in_python = 3
    outbox.enqueue(session, "e", cart)
    assert payloads(session) == [AFTER | {"in_python": 3}]


@pytest.mark.parametrize("amount", [5, Note.amount + 4], ids=["value", "expression"])
def test_a_mapped_dataclass_has_its_values_after_the_flush(session, amount):
    note = session.get(Note, 1)
    note.amount = amount
    outbox.enqueue(session, "e", note)
    assert payloads(session) == [{"id": 1, "amount": 5, "edits": 1, "doubled": 10}]


@pytest.mark.parametrize("model", [Cart, Note])
def test_each_message_of_a_generator_keeps_the_value_that_was_assigned(session, model):
    def changes(instance):
        for amount in [2, 3]:
            instance.amount = amount
            yield Message("e", instance)

    outbox.enqueue_all(session, changes(session.get(model, 1)))
    assert [payload["amount"] for payload in payloads(session)] == [2, 3]
