"""Listeners and cursors that use the connection while an asynchronous call runs them."""

import asyncio
from contextvars import copy_context

import psycopg
import pytest
from sqlalchemy import NullPool, event
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.util import await_only
from support import on
from test_gather import PARTLY_QUEUEING, connect
from test_sqlalchemy import Base, Order

from posthaste_client import AsyncOutbox, Message

outbox = AsyncOutbox()
directly_and_in_a_task = pytest.mark.parametrize("start", [lambda call: call, asyncio.create_task], ids=["own", "task"])


def events_after(db, serve):
    db.migrate()
    asyncio.run(asyncio.wait_for(serve(), timeout=120))
    return [name for [name] in db.sql("SELECT event_type FROM outbox ORDER BY seq")]


@pytest.mark.parametrize(("db", "driver"), [("postgres", "sqlalchemy-psycopg"), *PARTLY_QUEUEING], indirect=["db"])
@directly_and_in_a_task
def test_a_listener_can_await_a_call(db, driver, start):
    async def serve():
        async with connect(db, driver) as (session, begin, sql), begin():

            def announce(name):
                return lambda *_: await_only(start(outbox.enqueue(session, name)))

            event.listen(session.sync_session, "after_flush", announce("flushed"))
            await sql("DELETE FROM outbox")
            session.add(Order())
            await asyncio.gather(outbox.enqueue(session, "a"), outbox.enqueue(session, "b"))

            async with session.begin_nested():
                session.add(Order())

            event.listen(session.sync_session, "before_commit", announce("last"), once=True)
            session.add(Order())

    Base.metadata.create_all(db.engine)
    assert events_after(db, serve) == ["flushed", "a", "b", "flushed", "flushed", "last"]


async def set_tenant(connection):
    await connection.execute("SET LOCAL app.tenant = 'acme'")


async def set_tenant_in_savepoint(connection):
    async with connection.transaction():
        await asyncio.gather(set_tenant(connection), set_tenant(connection))


async def audit(connection):
    await outbox.enqueue(connection, "audit")


def before_event(event_type, hook):
    class Cursor(psycopg.AsyncCursor):
        async def execute(self, query, params=None, **options):
            if params and params[0] == event_type:
                await hook(self.connection)
            return await super().execute(query, params, **options)

    return Cursor


@on("postgres")
@pytest.mark.parametrize(("use", "added"), [(set_tenant, []), (set_tenant_in_savepoint, []), (audit, ["audit"])])
@directly_and_in_a_task
def test_a_cursor_can_use_its_connection(db, start, use, added):
    async def serve():
        async with connect(db, "psycopg") as (connection, begin, _), begin():
            lock = connection.lock
            connection.cursor_factory = before_event("a", lambda own: start(use(own)))
            await asyncio.gather(outbox.enqueue(connection, "a"), outbox.enqueue(connection, "b"))
            assert connection.lock is lock

    assert events_after(db, serve) == [*added, "a", "b"]


@on("postgres")
def test_a_task_of_a_cursor_can_outlast_the_call(db):
    tasks = []

    async def start_audits(connection):
        tasks.extend(asyncio.create_task(audit(connection)) for _ in range(3))

    async def serve():
        async with connect(db, "psycopg") as (connection, begin, _), begin():
            connection.cursor_factory = before_event("a", start_audits)
            await outbox.enqueue(connection, "a")
            tasks.pop().cancel()
            await outbox.enqueue(connection, "b")
            await asyncio.gather(*tasks)

    assert events_after(db, serve) == ["a", "audit", "audit", "b"]


@pytest.mark.parametrize(("db", "driver"), [("postgres", "sqlalchemy-psycopg"), *PARTLY_QUEUEING], indirect=["db"])
def test_a_task_that_its_listener_does_not_await_runs_after_the_call(db, driver):
    tasks = []

    async def serve():
        async with connect(db, driver) as (session, begin, _), begin():

            def announce(*_):
                tasks.append(asyncio.create_task(outbox.enqueue(session, "later")))

            event.listen(session.sync_session, "before_flush", announce, once=True)
            session.add(Order())
            await outbox.enqueue(session, "a")
            await asyncio.gather(*tasks)

    Base.metadata.create_all(db.engine)
    assert events_after(db, serve) == ["a", "later"]


@pytest.mark.parametrize(("db", "driver"), [("postgres", "sqlalchemy-psycopg"), *PARTLY_QUEUEING], indirect=["db"])
@pytest.mark.parametrize("listener", ["before_flush", "after_flush"])
def test_a_call_waits_for_a_task_that_outlasts_its_listener(db, driver, listener):
    tasks = []
    steps = []

    async def serve():
        async with connect(db, driver) as (session, begin, _), begin():

            def announce(*_):
                tasks.append(asyncio.create_task(outbox.enqueue_all(session, [Message("b"), Message("c")])))
                await_only(asyncio.sleep(0))

            connection = (await session.connection()).sync_connection
            event.listen(connection, "before_cursor_execute", lambda *_: steps.append("start"))
            event.listen(connection, "after_cursor_execute", lambda *_: steps.append("end"))
            event.listen(session.sync_session, listener, announce, once=True)
            session.add(Order())
            await outbox.enqueue(session, "a")
            await asyncio.gather(*tasks)

    Base.metadata.create_all(db.engine)
    assert sorted(events_after(db, serve)) == ["a", "b", "c"]
    assert set(steps[::2]) == {"start"}


@pytest.mark.parametrize(("db", "driver"), [("postgres", "sqlalchemy-psycopg"), *PARTLY_QUEUEING], indirect=["db"])
def test_a_listener_of_a_model_can_gather_calls(db, driver):
    async def serve():
        async with connect(db, driver) as (session, begin, _), begin():

            def announce(*_):
                await_only(asyncio.gather(outbox.enqueue(session, "a"), outbox.enqueue(session, "b")))

            event.listen(Order, "after_insert", announce)
            try:
                session.add_all([Order(), Order()])
                await outbox.enqueue(session, "last")
            finally:
                event.remove(Order, "after_insert", announce)

    Base.metadata.create_all(db.engine)
    assert events_after(db, serve) == ["a", "b", "a", "b", "last"]


def test_a_context_that_outlasts_its_call_binds_no_session_to_the_event_loop(db):
    """A pooled connection of asyncpg keeps the context in which it was opened."""
    contexts = []
    engine = create_async_engine(db.url_for("aiosqlite"), poolclass=NullPool)
    event.listen(engine.sync_engine, "connect", lambda *_: contexts.append(copy_context()))
    session = AsyncSession(engine)

    async def serve():
        async with session.begin():
            calls = [outbox.enqueue(session, name) for name in "ab"]
            await asyncio.gather(*calls, return_exceptions=True)

    events_after(db, serve)
    assert events_after(db, serve) == list("abab")
