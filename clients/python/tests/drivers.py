"""Gives every driver one blocking interface, so that the conformance suite can run on all of them."""

import asyncio
import inspect
import sqlite3
from contextlib import contextmanager
from functools import partial

import asyncpg
import django.db
import mysql.connector
import MySQLdb
import psycopg
import psycopg2.extras
import pymysql
import sqlalchemy.orm
from django.conf import settings
from django.db.transaction import atomic, set_rollback
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import KINDS

from posthaste_client import AsyncInbox, AsyncOutbox, Inbox, Outbox

MYSQL = ["mysql", "mariadb"]
settings.configure()
django.setup()


class Driver:
    """A DB-API connection, or its asynchronous counterpart."""

    def __init__(self, connect, db, autocommit, is_async=False):
        self.db = db
        self.loop = asyncio.new_event_loop()
        self.outbox = AsyncOutbox() if is_async else Outbox()
        self.inbox = AsyncInbox() if is_async else Inbox()
        self.handle = self.wait(connect(db, autocommit))

    def wait(self, outcome):
        return self.loop.run_until_complete(outcome) if inspect.isawaitable(outcome) else outcome

    def call(self, method, *arguments, **options):
        owner = self.inbox if method == "first_time" else self.outbox
        return self.wait(getattr(owner, method)(self.handle, *arguments, **options))

    def sql(self, statement):
        self.wait(self.handle.cursor().execute(statement))

    @contextmanager
    def transaction(self, commit=True):
        yield
        self.wait(self.handle.commit() if commit else self.handle.rollback())

    def close(self):
        self.wait(self.handle.close())
        self.loop.close()


class ExplicitBegin(Driver):
    """A connection in autocommit mode, on which the application sends BEGIN."""

    def __init__(self, connect, db, autocommit, is_async=False):
        super().__init__(connect, db, True, is_async)

    @contextmanager
    def transaction(self, commit=True):
        self.sql("BEGIN")
        yield
        self.sql("COMMIT" if commit else "ROLLBACK")


class Asyncpg(ExplicitBegin):
    def sql(self, statement):
        self.wait(self.handle.execute(statement))


class SqlAlchemy(Driver):
    def sql(self, statement):
        self.wait(self.handle.execute(sqlalchemy.text(statement)))


class Django(Driver):
    @contextmanager
    def transaction(self, commit=True):
        with atomic():
            yield
            set_rollback(not commit)


def django_database(db):
    url = db.url
    return {
        "ENGINE": "django.db.backends." + db.dialect.replace("sqlite", "sqlite3"),
        "NAME": url.database,
        "HOST": url.host or "",
        "PORT": url.port or "",
        "USER": url.username or "",
        "PASSWORD": url.password or "",
    }


def connect_django(db, autocommit):
    django.db.connections["default"] = django.db.ConnectionHandler({"default": django_database(db)})["default"]
    return django.db.connection


def connect_psycopg(db, autocommit, cls=psycopg.Connection, **options):
    return cls.connect(db.plain_url, autocommit=autocommit, options="-c timezone=America/Lima", **options)


def connect_psycopg2(db, autocommit):
    connection = psycopg2.connect(db.plain_url, cursor_factory=psycopg2.extras.RealDictCursor)
    connection.autocommit = autocommit
    return connection


async def connect_asyncpg(db, autocommit):
    connection = await asyncpg.connect(db.plain_url)
    # Applications set a codec, which must not encode the headers again.
    await connection.set_type_codec("jsonb", encoder=repr, decoder=repr, schema="pg_catalog")
    return connection


def connect_mysql(module, db, autocommit, **options):
    return module.connect(**db.url.translate_connect_args(username="user"), autocommit=autocommit, **options)


def connect_sqlite(db, autocommit):
    connection = sqlite3.connect(db.url.database, isolation_level=None if autocommit else "")
    connection.row_factory = lambda cursor, row: object()
    connection.text_factory = bytes
    return connection


def alchemy(driver, has_session, is_async=False):
    def connect(db, autocommit):
        create = create_async_engine if is_async else sqlalchemy.create_engine
        options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
        engine = create(db.url_for(driver), poolclass=sqlalchemy.NullPool, **options)
        session = AsyncSession if is_async else sqlalchemy.orm.Session
        return session(engine) if has_session else engine.connect()

    return partial(SqlAlchemy, connect, is_async=is_async)


UNUSUAL_PSYCOPG = {"row_factory": psycopg.rows.scalar_row, "cursor_factory": type("Traced", (psycopg.RawCursor,), {})}
UNUSUAL_PYMYSQL = {
    "charset": "latin1",
    "cursorclass": pymysql.cursors.SSDictCursor,
    "init_command": "SET time_zone = '-05:00', sql_mode = 'NO_BACKSLASH_ESCAPES'",
}
connect_async_psycopg = partial(connect_psycopg, cls=psycopg.AsyncConnection)

DRIVERS = {
    "psycopg": (["postgres"], partial(Driver, connect_psycopg)),
    "psycopg-begin": (["postgres"], partial(ExplicitBegin, partial(connect_psycopg, **UNUSUAL_PSYCOPG))),
    "psycopg-async": (["postgres"], partial(Driver, connect_async_psycopg, is_async=True)),
    "psycopg2": (["postgres"], partial(Driver, connect_psycopg2)),
    "asyncpg": (["postgres"], partial(Asyncpg, connect_asyncpg, is_async=True)),
    "pymysql": (MYSQL, partial(Driver, partial(connect_mysql, pymysql))),
    "pymysql-begin": (MYSQL, partial(ExplicitBegin, partial(connect_mysql, pymysql, **UNUSUAL_PYMYSQL))),
    "mysqlclient": (MYSQL, partial(Driver, partial(connect_mysql, MySQLdb))),
    "mysqlclient-begin": (MYSQL, partial(ExplicitBegin, partial(connect_mysql, MySQLdb))),
    "mysql-connector": (MYSQL, partial(Driver, partial(connect_mysql, mysql.connector, use_pure=True))),
    "sqlite3": (["sqlite"], partial(Driver, connect_sqlite)),
    "sqlite3-begin": (["sqlite"], partial(ExplicitBegin, connect_sqlite)),
    "django": (KINDS, partial(Django, connect_django)),
    "sqlalchemy-session": (KINDS, alchemy(None, has_session=True)),
    "sqlalchemy-connection": (KINDS, alchemy(None, has_session=False)),
    "sqlalchemy-psycopg2": (["postgres"], alchemy("psycopg2", has_session=True)),
    "sqlalchemy-mysqlclient": (MYSQL, alchemy("mysqldb", has_session=True)),
    "sqlalchemy-mysql-connector": (MYSQL, alchemy("mysqlconnector", has_session=True)),
    "sqlalchemy-asyncpg": (["postgres"], alchemy("asyncpg", has_session=True, is_async=True)),
    "sqlalchemy-psycopg-async": (["postgres"], alchemy("psycopg", has_session=False, is_async=True)),
    "sqlalchemy-aiomysql": (MYSQL, alchemy("aiomysql", has_session=True, is_async=True)),
    "sqlalchemy-aiosqlite": (["sqlite"], alchemy("aiosqlite", has_session=True, is_async=True)),
}
