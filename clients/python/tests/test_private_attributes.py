"""A warning or a test aid does not fail an enqueue if a framework lacks what it reads."""

from contextlib import closing

import pytest
from django.db.transaction import atomic
from django.test import override_settings
from drivers import connect_django
from sqlalchemy.event.attr import _EmptyListener
from sqlalchemy.orm import Session, SessionTransaction

from posthaste_client import Outbox


@pytest.mark.parametrize("is_strict", [True, False])
@pytest.mark.parametrize("name", ["atomic_blocks", "_from_testcase"])
def test_django(db, monkeypatch, name, is_strict):
    db.migrate()
    block = atomic()
    with closing(connect_django(db, autocommit=True)) as connection, block:
        with override_settings(POSTHASTE_STRICT_TESTS=is_strict), monkeypatch.context() as patch:
            patch.delattr(connection if name == "atomic_blocks" else block, name)
            Outbox().enqueue(connection, "e")
    assert db.count("outbox") == 1


@pytest.mark.parametrize(
    ("owner", "name"),
    [(Session, "_trans_context_manager"), (_EmptyListener, "for_modify"), (SessionTransaction, "parent")],
)
def test_sqlalchemy(db, monkeypatch, owner, name):
    db.migrate()
    with Session(db.engine) as session:
        connection = session.connection()
        # SQLAlchemy's own method reads one of the attributes.
        monkeypatch.setattr(session, "connection", lambda **_: connection)
        monkeypatch.delattr(owner, name)

        Outbox().enqueue(session, "e")
        session.commit()
    assert db.count("outbox") == 1
