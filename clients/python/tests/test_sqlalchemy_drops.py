"""The warning about a session that drops a message without an error or a rollback."""

import asyncio
import gc
from contextlib import asynccontextmanager, suppress

import pytest
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import NullPool
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from posthaste_client import AsyncOutbox, Outbox

outbox = Outbox()


@pytest.fixture
def drops(db, caplog):
    db.migrate()
    return lambda: caplog.text.count("dropped the message 'order.paid'")


STEPS = {
    "enqueue": lambda session: outbox.enqueue(session, "order.paid"),
    "commit": Session.commit,
    "rollback": Session.rollback,
    "close": Session.close,
    "savepoint": Session.begin_nested,
    "release": lambda session: session.get_nested_transaction().commit(),
    "undo": lambda session: session.get_nested_transaction().rollback(),
    "fail": lambda session: 1 / 0,
}


@pytest.mark.parametrize(
    ("steps", "count"),
    [
        ("commit enqueue enqueue", 1),
        ("enqueue commit enqueue close enqueue", 2),
        ("enqueue savepoint undo", 1),
        ("savepoint enqueue release", 1),
        ("savepoint enqueue", 1),
        ("enqueue commit", 0),
        ("enqueue rollback", 0),
        ("enqueue fail", 0),
        ("savepoint enqueue undo", 0),
        ("savepoint enqueue commit", 0),
        ("savepoint enqueue release rollback", 0),
    ],
)
def test_a_session(db, drops, steps, count):
    with suppress(ZeroDivisionError), Session(db.engine) as session:
        for step in steps.split():
            STEPS[step](session)
    assert drops() == count


def test_a_session_that_reports_an_earlier_error(db, drops):
    try:
        raise LookupError
    except LookupError:
        with Session(db.engine) as session:
            outbox.enqueue(session, "order.paid")
    assert drops() == 1


def test_a_session_that_is_never_closed(db, drops):
    outbox.enqueue(Session(db.engine), "order.paid")
    gc.collect()
    assert drops() == 1


@pytest.mark.parametrize(("mode", "count"), [("rollback_only", 0), ("create_savepoint", 1)])
def test_a_session_in_an_outer_transaction(db, drops, mode, count):
    with db.engine.begin() as connection, Session(connection, join_transaction_mode=mode) as session:
        outbox.enqueue(session, "order.paid")
    assert (drops(), db.count("outbox")) == (count, 1 - count)


@pytest.mark.parametrize("mode", ["conditional_savepoint", "create_savepoint", "control_fully"])
@pytest.mark.parametrize("has_begun", [True, False])
@pytest.mark.parametrize("steps", ["collect commit", "commit collect", "commit close", "rollback close"])
def test_the_owner_of_the_connection_ends_the_transaction(db, drops, mode, has_begun, steps):
    with db.engine.connect() as connection:
        if has_begun:
            connection.exec_driver_sql("DELETE FROM outbox")
        session = Session(bind=connection, join_transaction_mode=mode)
        outbox.enqueue(session, "order.paid")

        for step in steps.split():
            if step == "collect":
                session = None
                gc.collect()
            elif step == "close":
                session.close()
            else:
                getattr(connection, step)()
    assert (drops(), db.count("outbox")) == (0, int("commit" in steps))


@pytest.mark.parametrize(
    ("steps", "count"),
    [
        ("savepoint enqueue release", 0),
        ("enqueue savepoint enqueue undo", 0),
        ("enqueue savepoint", 0),
        ("savepoint enqueue", 1),
    ],
)
def test_a_savepoint_in_an_outer_transaction(db, drops, steps, count):
    with db.engine.begin() as connection, Session(connection) as session:
        for step in steps.split():
            STEPS[step](session)
    assert (drops(), db.count("outbox")) == (count, 1 - count)


def test_a_session_that_rolls_back_a_borrowed_connection(db, drops):
    with db.engine.connect() as connection, Session(connection) as session:
        outbox.enqueue(session, "order.paid")
    assert drops() == 1


@asynccontextmanager
async def dependency(engine):
    async with AsyncSession(engine) as session:
        yield session


async def close_by_hand(engine, use):
    session = AsyncSession(engine)
    try:
        await use(session)
    finally:
        await session.close()


@pytest.mark.parametrize("opener", [AsyncSession, dependency, None])
@pytest.mark.parametrize("fails", [True, False])
def test_an_async_session(db, drops, opener, fails):
    async def route(session):
        await AsyncOutbox().enqueue(session, "order.paid")
        if fails:
            raise LookupError

    async def serve(engine):
        if opener is None:
            return await close_by_hand(engine, route)
        async with opener(engine) as session:
            await route(session)

    with suppress(LookupError):
        asyncio.run(serve(create_async_engine(db.url_for("aiosqlite"), poolclass=NullPool)))
    assert drops() == int(not fails)


@pytest.mark.parametrize("fails", [True, False])
def test_a_flask_request(db, drops, fails):
    app = Flask("shop")
    app.config.update(SQLALCHEMY_DATABASE_URI=db.url_for())
    extension = SQLAlchemy(app)

    @app.get("/")
    def route():
        outbox.enqueue(extension.session, "order.paid")
        if fails:
            raise LookupError
        return ""

    app.test_client().get("/")
    assert drops() == int(not fails)
