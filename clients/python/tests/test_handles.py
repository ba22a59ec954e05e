"""Pools, cursors and the other objects that an application may pass."""

import asyncio
import sqlite3

import asyncpg
import psycopg
import psycopg_pool
import pymysql
import pytest
from drivers import connect_mysql
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import sessionmaker
from support import SERVERS, Database, on

from posthaste_client import AsyncOutbox, Inbox, Message, NoTransaction, Outbox, PosthasteError

outbox = Outbox()


@on("postgres")
def test_pools_are_refused(db):
    pool = psycopg_pool.ConnectionPool(db.plain_url, open=False)
    for handle in [pool, db.engine, sessionmaker(db.engine), create_async_engine(db.url_for())]:
        with pytest.raises(NoTransaction, match="is a pool"):
            outbox.enqueue(handle, "e")


@on("postgres")
def test_an_asyncpg_pool_is_refused_but_its_connection_is_taken(db):
    async def enqueue():
        async with asyncpg.create_pool(db.plain_url, min_size=1) as pool:
            with pytest.raises(NoTransaction, match="is a pool"):
                await AsyncOutbox().enqueue(pool, "e")
            async with pool.acquire() as connection, connection.transaction():
                await AsyncOutbox().enqueue(connection, "e")

    db.migrate()
    asyncio.run(enqueue())
    assert db.count("outbox") == 1


def test_a_wrong_object_is_named():
    with pytest.raises(TypeError, match="use AsyncOutbox"):
        outbox.enqueue(AsyncSession(), "e")
    with pytest.raises(TypeError, match="use Outbox"):
        asyncio.run(AsyncOutbox().enqueue(sqlite3.connect(":memory:"), "e"))
    with pytest.raises(TypeError, match="str is not supported"):
        outbox.enqueue("order.paid", "e")


@on("postgres")
def test_psycopg_cursors_transactions_and_pipelines(db):
    db.migrate()
    with psycopg.connect(db.plain_url, autocommit=True) as connection:
        with connection.transaction() as transaction:
            cursor = connection.execute("SELECT 7")
            outbox.enqueue(cursor, "e")
            outbox.enqueue(transaction, "e")
            assert cursor.fetchall() == [(7,)]

        with connection.pipeline():
            with connection.transaction():
                connection.execute("SELECT 1")
                outbox.enqueue(connection, "e")
                assert [Inbox().first_time(connection, "c", "k") for _ in range(2)] == [True, False]
            connection.execute("SELECT 1")
            with pytest.raises(NoTransaction):
                outbox.enqueue(connection, "e")
    assert db.count("outbox") == 3


@on(*SERVERS)
def test_the_printed_grants_are_enough(db):
    db.migrate()
    name = db.url.database
    db.sql(f"CREATE USER {name} {'PASSWORD' if db.kind == 'postgres' else 'IDENTIFIED BY'} 'test'")
    grants = db.cli("migrate", "--print", f"--grant=producer={name}", f"--grant=consumer={name}")
    db.sql(*(line for line in grants.splitlines() if line.startswith("GRANT")))

    with Database(db.kind, db.url.set(username=name, password="test")).engine.begin() as connection:
        outbox.enqueue(connection, "e", [2**70], idempotency_key="k")
        outbox.enqueue_all(connection, [Message("e", idempotency_key=key) for key in "ab"])
        assert [Inbox().first_time(connection, "c", "k") for _ in range(2)] == [True, False]
    assert db.count("outbox") == 3


@on("mariadb")
def test_an_unknown_row_count_is_not_taken_for_a_duplicate(db):
    class WithoutCount(pymysql.cursors.Cursor):
        def execute(self, *arguments):
            super().execute(*arguments)
            self.rowcount = -1

    db.migrate()
    with connect_mysql(pymysql, db, autocommit=False, cursorclass=WithoutCount) as connection:
        with pytest.raises(PosthasteError, match="did not report"):
            Inbox().first_time(connection, "c", "k")
