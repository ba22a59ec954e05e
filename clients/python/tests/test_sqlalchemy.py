"""Sessions, whose writes reach the database late."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest
from celery import Celery
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import NullPool, String, Update, create_engine, event, update
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    MappedAsDataclass,
    Session,
    mapped_column,
    object_session,
    scoped_session,
    sessionmaker,
)
from sqlalchemy.util import await_only
from support import SERVERS, new_database, on

from posthaste_client import AsyncOutbox, Inbox, Message, NoTransaction, Outbox, PosthasteError
from posthaste_client.celery import enqueue_task

outbox = Outbox()


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    state: Mapped[str] = mapped_column(String(20), default="new")


class Note(MappedAsDataclass, Base):
    __tablename__ = "notes"
    id: Mapped[int] = mapped_column(primary_key=True, init=False)
    order_id: Mapped[int | None]


@pytest.fixture(autouse=True)
def tables(db):
    db.migrate()
    Base.metadata.create_all(db.engine)


@on(*SERVERS)
def test_the_last_of_two_concurrent_events_has_the_final_state(db):
    numbers = range(1, 51)
    db.sql(*(f"INSERT INTO orders VALUES ({number}, 'new')" for number in numbers))
    barrier = threading.Barrier(2, timeout=120)

    def update_all(state):
        with db.engine.connect() as connection:
            for number in numbers:
                with Session(connection, autoflush=False) as session, session.begin():
                    session.get(Order, number).state = state
                    barrier.wait()
                    outbox.enqueue(session, state, aggregate=("order", number))

    with ThreadPoolExecutor(2) as threads:
        list(threads.map(update_all, ["paid", "cancelled"]))

    events = db.sql("SELECT aggregate_id, event_type FROM outbox ORDER BY seq")
    assert {int(number): state for number, state in events} == dict(db.sql("SELECT id, state FROM orders"))


@on(*SERVERS)
def test_concurrent_deliveries_are_applied_once(db):
    def deliver(_):
        with Session(db.engine) as session, session.begin():
            return Inbox().first_time(session, "invoicing", "k")

    with ThreadPoolExecutor(4) as threads:
        assert sum(threads.map(deliver, range(8))) == 1


@on(*SERVERS)
def test_one_statement_follows_the_pending_writes(db):
    statements = []
    event.listen(db.engine, "before_cursor_execute", lambda _, __, sql, *rest: statements.append(sql))
    with Session(db.engine, autoflush=False) as session:
        session.add(Order())
        outbox.enqueue(session, "order.created", idempotency_key="k")

    write, call = statements
    assert write.startswith("INSERT INTO orders")
    assert "outbox_enqueue" in call and "order.created" not in call


def test_an_async_session_is_flushed(db):
    async def enqueue():
        engine = create_async_engine(db.url_for("aiosqlite"))
        order = Order()
        async with AsyncSession(engine, autoflush=False) as session:
            session.add(order)
            await AsyncOutbox().enqueue(session, "e")
        await engine.dispose()
        return order.id

    assert asyncio.run(enqueue()) == 1


@on("postgres", "mysql", "sqlite")
def test_autocommit_is_refused_before_the_flush(db):
    with Session(db.engine.execution_options(isolation_level="AUTOCOMMIT")) as session:
        session.add(Order())
        with pytest.raises(NoTransaction):
            outbox.enqueue(session, "e")
    assert db.count("orders") == 0


def test_a_flush_listener_can_enqueue(db):
    with Session(db.engine) as session, session.begin():
        event.listen(session, "after_flush", lambda session, _: outbox.enqueue(session, "e"))
        session.add(Order())
        session.get(Order, 1).state = "paid"
    assert db.count("outbox") == 2


def test_a_listener_cannot_enqueue_before_the_update(db):
    db.sql("INSERT INTO orders VALUES (1, 'new')")
    with Session(db.engine) as session:
        event.listen(session, "before_flush", lambda session, *_: outbox.enqueue(session, "e"))
        session.get(Order, 1).state = "paid"
        with pytest.raises(PosthasteError, match="after_flush"):
            session.commit()


@pytest.fixture
def listen(request):
    """Adds a listener to `Order` that gets the connection and the order."""

    def add(name, function):
        def listener(mapper, connection, order):
            function(connection, order)

        event.listen(Order, name, listener)
        request.addfinalizer(lambda: event.remove(Order, name, listener))

    return add


def insert_update_and_delete(session):
    session.add(order := Order(id=1))
    session.flush()
    order.state = "paid"
    session.flush()
    session.delete(order)
    session.commit()


@pytest.mark.parametrize("name", ["before_insert", "after_insert", "after_update", "after_delete"])
def test_a_listener_without_a_concurrent_writer_can_enqueue(db, listen, name):
    listen(name, lambda connection, order: outbox.enqueue(connection, "e", aggregate=("order", order.id)))
    with Session(db.engine) as session:
        insert_update_and_delete(session)
    assert db.count("outbox") == 1


def enqueue_through_helpers(connection, depth):
    return enqueue_through_helpers(connection, depth - 1) if depth else outbox.enqueue(connection, "e")


def enqueue_a_task(connection, order):
    with Celery(broker="memory://") as app:
        enqueue_task(connection, app.signature("add"))


ENQUEUES = {
    "connection": lambda connection, order: outbox.enqueue(connection, "e", aggregate=("order", order.id)),
    "session": lambda connection, order: outbox.enqueue(object_session(order), "e"),
    "second session": lambda connection, order: outbox.enqueue(Session(connection), "e"),
    "driver": lambda connection, order: outbox.enqueue(connection.connection.driver_connection, "e"),
    "batch": lambda connection, order: outbox.enqueue_all(connection, [Message("e"), Message("e")]),
    "helpers": lambda connection, order: enqueue_through_helpers(connection, depth=50),
    "task": enqueue_a_task,
}


@pytest.mark.parametrize("form", ENQUEUES)
@pytest.mark.parametrize("action", ["update", "delete"])
def test_a_listener_before_the_row_lock_is_refused_before_it_inserts(db, listen, action, form):
    def announce(connection, order):
        with pytest.raises(PosthasteError, match=f"enqueue in after_{action}"):
            ENQUEUES[form](connection, order)
        outcomes.append("refused")

    outcomes = []
    listen(f"before_{action}", announce)
    with Session(db.engine) as session:
        insert_update_and_delete(session)
    assert (outcomes, db.count("outbox")) == (["refused"], 0)


ASYNC_ENQUEUES = {
    "blocking": lambda session: outbox.enqueue(session.sync_session, "e"),
    "awaited": lambda session: await_only(AsyncOutbox().enqueue(session, "e")),
    "awaited batch": lambda session: await_only(AsyncOutbox().enqueue_all(session, [Message("e"), Message("e")])),
}


@pytest.mark.parametrize("form", ASYNC_ENQUEUES)
@pytest.mark.parametrize("name", ["before_update", "before_delete", "after_update"])
def test_the_listeners_of_an_async_session_follow_the_same_rule(db, listen, name, form):
    is_early = name.startswith("before")

    async def change():
        engine = create_async_engine(db.url_for("aiosqlite"), poolclass=NullPool)
        async with AsyncSession(engine) as session:
            listen(name, lambda connection, order: ASYNC_ENQUEUES[form](session))
            await session.run_sync(insert_update_and_delete)

    with pytest.raises(PosthasteError, match=f"in {name}") if is_early else nullcontext():
        asyncio.run(change())
    assert (db.count("outbox") == 0) == is_early


def test_a_new_mapped_dataclass_has_its_id(db):
    with Session(db.engine) as session, session.begin():
        session.add(first := Note(None))
        outbox.enqueue(session, "e", first)
        session.add(second := Note(7))
        outbox.enqueue_all(session, [Message("e", [second])])
        assert [message.json() for message in outbox.enqueued(session)] == [
            {"id": 1, "order_id": None},
            [{"id": 2, "order_id": 7}],
        ]


def test_a_mapped_model_has_its_new_and_expired_columns(db, monkeypatch):
    # As a model of SQLModel does, it serializes only the attributes that are loaded.
    monkeypatch.setattr(Order, "model_dump_json", lambda order: str(vars(order).get("id", "null")), raising=False)
    with Session(db.engine) as session:
        session.add(order := Order())
        for payload in [order, order, [order]]:
            outbox.enqueue(session, "e", payload)
            session.commit()
        assert [message.json() for message in outbox.enqueued(session)] == [1, 1, [1]]


@pytest.fixture
def other():
    with new_database("sqlite") as database:
        database.migrate()
        Base.metadata.create_all(database.engine)
        yield database


def test_a_session_that_writes_to_several_databases_is_refused(db, other):
    class ByModel(Session):
        def get_bind(self, mapper=None, **options):
            return other.engine if mapper is None else db.engine

    with ByModel() as session, session.begin():
        with pytest.raises(NoTransaction, match="several databases"):
            Inbox().first_time(session, "c", "k")
        session.add(Order())
        with pytest.raises(NoTransaction, match="several databases"):
            outbox.enqueue(session, "e")

        session.flush()
        outbox.enqueue(session.connection(bind_arguments={"mapper": Order}), "e")
    assert [db.count("outbox"), other.count("outbox")] == [1, 0]


def test_flask_is_refused_only_with_a_model_in_another_database(db, other):
    extension = SQLAlchemy()
    for binds in [{}, {"other": other.url_for()}]:
        app = Flask("shop")
        app.config.update(SQLALCHEMY_DATABASE_URI=db.url_for(), SQLALCHEMY_BINDS=binds)
        extension.init_app(app)
        with app.app_context():
            outbox.enqueue(extension.session, "e")
            extension.session.commit()
    assert db.count("outbox") == 2

    class Invoice(extension.Model):
        __bind_key__ = "other"
        id: Mapped[int] = mapped_column(primary_key=True)

    with app.app_context(), pytest.raises(NoTransaction, match="several databases"):
        Inbox().first_time(extension.session, "c", "k")


@pytest.mark.parametrize("has_changed_object", [True, False])
def test_the_event_goes_to_the_primary(db, other, has_changed_object):
    class WithReplica(Session):
        def get_bind(self, mapper=None, clause=None):
            return db.engine if self._flushing or isinstance(clause, Update) else other.engine

    with WithReplica() as session, session.begin():
        session.get(Order, 1)
        assert Inbox().first_time(session, "c", "k")
        if has_changed_object:
            session.add(Order())
        else:
            session.execute(update(Order).values(state="paid"))
        outbox.enqueue(session, "e")
        assert len(outbox.enqueued(session)) == 1
    assert [db.count("outbox"), db.count("outbox_inbox")] == [1, 1]


def test_scoped_sessions_and_binds(db):
    session = scoped_session(sessionmaker(binds={Base: db.engine}))
    outbox.enqueue(session, "e")
    session.commit()
    assert db.count("outbox") == 1

    for default in [None, db.engine]:
        with pytest.raises(NoTransaction, match="several databases"):
            outbox.enqueue(Session(default, binds={Base: db.engine, Order: create_engine("sqlite://")}), "e")


def test_a_listener_can_send_begin(db):
    engine = create_engine(db.url_for(), connect_args={"isolation_level": None})
    event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    with engine.connect() as connection:
        assert outbox.enqueue(connection, "e")
    assert db.count("outbox") == 0
