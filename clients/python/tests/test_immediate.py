"""The manual's code for immediate transactions on SQLite."""

import asyncio
import re
import sqlite3
import sys
from contextlib import closing

import django
import pytest
from sqlalchemy import event, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from support import PROGRAMS, ROOT, run

from posthaste_client import AsyncOutbox, Outbox

SECTION = (PROGRAMS / "docs/python.md").read_text("utf-8").split("\n### SQLite\n")[1].split("\n### ")[0]
DJANGO, SQLALCHEMY, SQLITE3 = re.findall(r"```python\n(.*?)```", SECTION, re.DOTALL)

DJANGO_PROGRAM = f"""
import sqlite3, sys, pytest
from django.conf import settings
from django.db import connection, transaction
from posthaste_client import Outbox

DATABASES = dict(default=dict(ENGINE="django.db.backends.sqlite3", NAME=sys.argv[1]))
{DJANGO}
settings.configure(DATABASES=DATABASES)
with transaction.atomic():
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        sqlite3.connect(sys.argv[1], timeout=0).execute("BEGIN IMMEDIATE")
    Outbox().enqueue(connection, "e")
"""


@pytest.fixture(autouse=True)
def tables(db):
    db.migrate()


def assert_locked(db):
    with closing(sqlite3.connect(db.url.database, timeout=0)) as other:
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            other.execute("BEGIN IMMEDIATE")


@pytest.mark.skipif(django.VERSION < (5, 1), reason="this version has no transaction_mode")
def test_django(db):
    run(sys.executable, "-c", DJANGO_PROGRAM, db.url.database, PYTHONPATH=str(ROOT / "clients/python/src"))
    assert db.count("outbox") == 1


def test_sqlalchemy(db):
    exec(SQLALCHEMY, {"event": event, "engine": db.engine})
    with Session(db.engine) as session:
        with session.begin_nested():
            Outbox().enqueue(session, "rolled back")
        session.rollback()

        session.execute(text("SELECT 1"))
        assert_locked(db)
        Outbox().enqueue(session, "e")
        session.commit()
    assert db.count("outbox") == 1


def test_sqlalchemy_with_aiosqlite(db):
    async def enqueue():
        engine = create_async_engine(db.url_for("aiosqlite"))
        exec(SQLALCHEMY, {"event": event, "engine": engine.sync_engine})
        async with engine.begin() as connection:
            assert_locked(db)
            await AsyncOutbox().enqueue(connection, "e")
        await engine.dispose()

    asyncio.run(enqueue())
    assert db.count("outbox") == 1


def test_sqlite3(db):
    with closing(sqlite3.connect(db.url.database)) as connection, connection:
        exec(SQLITE3, {"connection": connection})
        assert_locked(db)
        Outbox().enqueue(connection, "e")
    assert db.count("outbox") == 1
