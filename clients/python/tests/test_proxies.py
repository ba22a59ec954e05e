"""One object that stands for the session or connection of each concurrent request."""

import asyncio
import gc
from contextlib import suppress
from contextvars import ContextVar

import pytest
from sqlalchemy.ext.asyncio import async_scoped_session
from sqlalchemy.orm import Session
from support import ReadingProxy, on
from test_gather import QUEUEING, connect
from werkzeug.local import LocalProxy

from posthaste_client import AsyncOutbox, Outbox

outbox = AsyncOutbox()


def scoped(current):
    return async_scoped_session(current, asyncio.current_task)


@on("postgres")
@pytest.mark.parametrize(
    ("driver", "create_proxy"),
    [
        ("psycopg", LocalProxy),
        ("psycopg", ReadingProxy),
        ("asyncpg", LocalProxy),
        ("sqlalchemy-psycopg", LocalProxy),
        ("sqlalchemy-asyncpg", scoped),
    ],
)
def test_each_event_shares_the_fate_of_its_request(db, driver, create_proxy):
    current = ContextVar("handle")
    proxy = create_proxy(current.get)

    async def serve(number):
        async with connect(db, driver) as (handle, begin, _):
            current.set(handle)
            with suppress(LookupError):
                async with begin():
                    await outbox.enqueue(proxy, str(number))
                    if number % 2:
                        raise LookupError

    async def serve_all():
        await asyncio.gather(*map(serve, range(6)))

    db.migrate()
    asyncio.run(serve_all())
    assert db.sql("SELECT event_type FROM outbox ORDER BY 1") == [("0",), ("2",), ("4",)]


@pytest.mark.parametrize(("db", "driver"), QUEUEING, indirect=["db"])
def test_a_waiting_call_does_not_follow_its_proxy(db, driver):
    handles = []
    proxy = LocalProxy(lambda: handles[-1])

    async def serve():
        async with connect(db, driver) as (other, begin_other, _), begin_other():
            with suppress(LookupError):
                async with connect(db, driver) as (handle, begin, _), begin():
                    handles.append(handle)
                    calls = asyncio.gather(outbox.enqueued(proxy), outbox.enqueue(proxy, "e"))
                    await asyncio.sleep(0)
                    handles.append(other)
                    await calls
                    raise LookupError

    db.migrate()
    asyncio.run(serve())
    assert db.count("outbox") == 0


def test_each_sqlalchemy_session_behind_a_proxy_has_its_own_warning(db, caplog):
    db.migrate()
    proxy = ReadingProxy(lambda: session)
    for event_type in ["kept", "lost", "kept"]:
        with Session(db.engine) as session:
            Outbox().enqueue(proxy, event_type)
            if event_type == "kept":
                session.commit()

    assert "'lost'" in caplog.text
    del proxy
    gc.collect()
    assert "'kept'" not in caplog.text
