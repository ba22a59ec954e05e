"""Runs the programs of the Python page. test_immediate.py has those for SQLite, and the examples have the consumers."""

import os
import re
import sys
from datetime import datetime, timedelta, timezone
from functools import reduce
from importlib import import_module

import pytest
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.operations import Operations
from alembic.runtime.environment import EnvironmentContext
from alembic.runtime.migration import MigrationContext
from celery import Celery
from drivers import django_database
from sqlalchemy import MetaData
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker
from support import PROGRAMS, on, run

from posthaste_client import DuplicateKey, Outbox

PAGE = (PROGRAMS / "docs/python.md").read_text("utf-8")

# The names that the page shows only in prose. A change here needs an upgrade step in the changelog.
NAMES = {
    "posthaste_client": [
        "AsyncInbox.first_time",
        "AsyncOutbox.enqueue",
        "AsyncOutbox.enqueue_all",
        "AsyncOutbox.withdraw",
        "InvalidMessage",
        "NoTransaction",
        "Outbox.clear",
        "Outbox.install",
        "Outbox.owns_table",
        "PayloadTooLarge",
    ],
    "posthaste_client.celery": ["enqueue_task_async"],
    "posthaste_client.sqlalchemy": ["attach_outbox"],
}


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"

    id: Mapped[int] = mapped_column(primary_key=True)
    state: Mapped[str]
    reminder_id: Mapped[str | None]

    pay_by = datetime.now(timezone.utc) + timedelta(days=14)


def program(text):
    """The page's only program that contains this text."""
    [code] = [code for code in re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL) if text in code]
    return code


def execute(text, **names):
    """Runs a program with the names that it assumes, and returns its globals."""
    names |= {"Order": Order, "outbox": Outbox()}
    exec(program(text), names)
    return names


def enqueued(sessions):
    with sessions() as session:
        return [(message.event_type, message.json()) for message in Outbox().enqueued(session)]


@pytest.fixture
def sessions(db):
    """A session factory for a database with an outbox and order 7."""
    db.migrate()
    Base.metadata.create_all(db.engine)
    db.sql("INSERT INTO orders (id, state) VALUES (7, 'new')")
    return sessionmaker(db.engine)


def test_the_readme(sessions):
    [code] = re.findall(r"```python\n(.*?)```", (PROGRAMS / "README.md").read_text("utf-8"), re.DOTALL)
    with sessions.begin() as session:
        exec(code, {"session": session})
    assert enqueued(sessions) == [("order.created", {"id": 7})]


def test_the_first_program_passes_the_test_on_the_page(sessions):
    def pay_order(session, order_id):
        execute("with_for_update", Session=sessions)

    names = execute("def test_paying", Session=sessions, pay_order=pay_order)
    names["test_paying_commits_an_event"]()
    assert enqueued(sessions) == [("order.paid", {"id": 7})]


@on("postgres")
def test_django(db, tmp_path):
    db.sql("CREATE SCHEMA billing")
    settings = f"DATABASES = {{'default': {django_database(db)!r}}}\n{program('INSTALLED_APPS')}"
    (tmp_path / "settings.py").write_text(settings.replace("..., ", ""))

    path = os.pathsep.join(sys.path)
    run(sys.executable, "-m", "django", "migrate", "--settings=settings", cwd=tmp_path, PYTHONPATH=path)
    db.assert_complete("billing.events")


def test_alembic(db):
    revision = execute("def upgrade")
    with db.engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
        revision["upgrade"]()
    db.assert_complete()

    with db.engine.connect() as connection:
        context = EnvironmentContext(Config(), script=None)
        execute("context.configure", context=context, connection=connection, target_metadata=MetaData())
        assert compare_metadata(context.get_context(), MetaData()) == []

    with db.engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
        revision["downgrade"]()
    assert db.tables() == set()


def test_batches_and_reminders(sessions):
    with sessions.begin() as session:
        order = session.get(Order, 7)
        names = execute("enqueue_all", session=session, order=order, orders=[order])

    assert len(names["ids"]) == 1
    assert names["was_withdrawn"]
    assert enqueued(sessions) == [("order.exported", {"id": 7})]


def test_a_repeated_request(sessions, db):
    for _ in range(2):
        execute("except DuplicateKey", Session=sessions, DuplicateKey=DuplicateKey, request_id="request")

    assert enqueued(sessions) == [("order.created", {"id": 8}), ("stock.reserved", {"id": 8})]
    assert db.count("orders") == 2


def test_celery(sessions):
    def handle(order_id):
        return order_id

    with Celery(broker="memory://") as app, sessions.begin() as session:
        tasks = {name: app.task(name=name, shared=False)(handle) for name in ["send_receipt", "alert"]}
        names = execute("enqueue_task(", session=session, order=session.get(Order, 7), **tasks)
        [message] = Outbox().enqueued(session)

    assert (message.headers["task"], message.headers["id"]) == ("send_receipt", names["task_id"])
    assert message.json()[0] == [7]


@pytest.mark.parametrize("module", NAMES)
def test_the_names_in_prose(module):
    for name in NAMES[module]:
        assert callable(reduce(getattr, name.split("."), import_module(module))), name
