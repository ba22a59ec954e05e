"""Tasks that share one transaction. `gather` does not cancel them when one fails."""

import asyncio
from contextlib import asynccontextmanager, suppress

import asyncpg
import psycopg
import pytest
from sqlalchemy import NullPool, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from posthaste_client import AsyncInbox, AsyncOutbox, Message

outbox = AsyncOutbox()
QUEUEING = [
    ("postgres", "psycopg"),
    ("postgres", "psycopg-autocommit"),
    ("postgres", "sqlalchemy-psycopg"),
]
# These queue concurrent statements too, but their ROLLBACK does not wait for a running one.
PARTLY_QUEUEING = [
    ("postgres", "sqlalchemy-asyncpg"),
    ("mariadb", "sqlalchemy-aiomysql"),
    ("sqlite", "sqlalchemy-aiosqlite"),
]


def starts_new_transaction(handle):
    if isinstance(handle, psycopg.AsyncConnection):
        return handle.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    return isinstance(handle, AsyncSession) and not handle.in_transaction()


@asynccontextmanager
async def connect(db, driver):
    """Yields the handle, and the functions that begin a transaction and run SQL. It commits what is left open."""
    if driver == "asyncpg":
        connection = await asyncpg.connect(db.plain_url)
        yield connection, connection.transaction, connection.execute
        await connection.close()
    elif driver.startswith("psycopg"):
        async with await psycopg.AsyncConnection.connect(db.plain_url, autocommit=driver != "psycopg") as connection:
            yield connection, connection.transaction, connection.execute
    else:
        engine = create_async_engine(db.url_for(driver.removeprefix("sqlalchemy-")), poolclass=NullPool)
        async with engine.connect() as connection, AsyncSession(connection) as session:
            yield session, session.begin, lambda sql: session.execute(text(sql))
            await session.execute(text("SELECT 1"))
            await session.commit()


@pytest.mark.parametrize(("db", "driver"), [*QUEUEING, ("postgres", "asyncpg")], indirect=["db"])
@pytest.mark.parametrize("ticks", range(3))
def test_no_write_commits_after_the_rollback(db, driver, ticks):
    async def write(handle, line):
        for _ in range(ticks):
            await asyncio.sleep(0)
        if starts_new_transaction(handle):
            return
        if line % 2:
            await AsyncInbox().first_time(handle, "invoicing", line)
        else:
            await outbox.enqueue(handle, "e", idempotency_key=line)

    async def serve():
        async with connect(db, driver) as (handle, begin, sql):
            with suppress(LookupError, asyncpg.InterfaceError):
                async with begin():
                    await sql("DELETE FROM outbox")
                    tasks = [asyncio.create_task(write(handle, line)) for line in range(4)]
                    await asyncio.sleep(0)
                    raise LookupError
            await asyncio.gather(*tasks, return_exceptions=True)

    db.migrate()
    asyncio.run(serve())
    assert [db.count(table) for table in ["outbox", "outbox_key", "outbox_inbox"]] == [0, 0, 0]


@pytest.mark.parametrize(("db", "driver"), QUEUEING + PARTLY_QUEUEING, indirect=["db"])
def test_concurrent_calls_keep_their_order(db, driver):
    async def serve():
        async with connect(db, driver) as (handle, begin, sql), begin():
            await sql("SELECT 1")
            await asyncio.gather(
                outbox.enqueue(handle, "a", [2**70], idempotency_key="k"),
                outbox.enqueue_all(handle, [Message(name, bytes(600_000)) for name in "bc"]),
                outbox.enqueue(handle, "d"),
            )

    db.migrate()
    asyncio.run(serve())
    assert [name for [name] in db.sql("SELECT event_type FROM outbox ORDER BY seq")] == list("abcd")


@pytest.mark.parametrize(("db", "driver"), QUEUEING, indirect=["db"])
def test_calls_before_the_commit_are_committed(db, driver):
    async def serve():
        async with connect(db, driver) as (handle, begin, sql):
            async with begin():
                await sql("SELECT 1")
                calls = asyncio.gather(*(outbox.enqueue(handle, "e") for _ in range(5)))
                await asyncio.sleep(0)
            await calls

    db.migrate()
    asyncio.run(serve())
    assert db.count("outbox") == 5
