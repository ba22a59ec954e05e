"""Withdrawals beside a running relay and other transactions."""

import json
import os
import queue
import subprocess
import threading
from contextlib import contextmanager
from datetime import timedelta

import pytest
from support import SERVERS, on, repeats

from posthaste_client import Message, Outbox

outbox = Outbox()
ORDER = ("order", 7)
HOUR = timedelta(hours=1)


@pytest.fixture(autouse=True)
def one_lane(db):
    db.migrate("--lanes=1")


def enqueue(db, event_type, **options):
    with db.engine.begin() as connection:
        return outbox.enqueue(connection, event_type, **options)


@contextmanager
def relay(db):
    """Yields a function that waits for an event type, and returns the types published so far."""
    command = [
        os.environ["POSTHASTE_TEST_BINARY"],
        "relay",
        "--to=stdout",
        "--lease=5m",
        "--database-url",
        db.plain_url,
    ]
    lines = queue.Queue()
    published = {}

    def wait_for(event_type):
        while event_type not in published:
            published[json.loads(lines.get(timeout=120))["event_type"]] = True
        return list(published)

    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        reader = threading.Thread(target=lambda: [lines.put(line) for line in process.stdout])
        reader.start()
        try:
            yield wait_for
        finally:
            process.kill()
            reader.join()


@on("postgres", "mysql", *repeats("mariadb"))
@pytest.mark.parametrize("commits", [True, False])
def test_the_key_waits_until_the_withdrawal_commits(db, commits):
    reminder = enqueue(db, "reminder", aggregate=ORDER, delay=HOUR)
    enqueue(db, "before", aggregate=ORDER)

    with relay(db) as wait_for, db.engine.connect() as connection:
        assert outbox.withdraw(connection, reminder)
        enqueue(db, "during", aggregate=ORDER)
        enqueue(db, "other")
        assert wait_for("other") == ["other"]

        if commits:
            connection.commit()
            expected = ["other"]
        else:
            connection.rollback()
            enqueue(db, "another")
            assert wait_for("another") == ["other", "another"]
            db.cli("retry", reminder, "--yes")
            expected = ["other", "another", "reminder"]

        enqueue(db, "after", aggregate=ORDER)
        assert wait_for("after") == [*expected, "before", "during", "after"]


@on("postgres", "mysql", *repeats("mariadb"))
@pytest.mark.parametrize("commits", [True, False])
def test_other_keys_continue_if_the_message_falls_due_before_the_commit(db, commits):
    reminder = enqueue(db, "reminder", aggregate=ORDER, delay=timedelta(microseconds=1))
    enqueue(db, "follower", aggregate=ORDER)
    enqueue(db, "due", delay=timedelta(microseconds=1))
    given = f"'{reminder}'" if db.kind == "postgres" else f"X'{reminder.replace('-', '')}'"

    with db.engine.connect().execution_options(isolation_level="READ COMMITTED") as connection:
        # This is the state of a withdrawal whose message has fallen due, without a race against the clock.
        assert connection.exec_driver_sql(f"DELETE FROM outbox WHERE id = {given}").rowcount == 1
        with relay(db) as wait_for:
            wait_for("due")
            for number in range(5):
                enqueue(db, f"other {number}", aggregate=("order", 8))
                published = wait_for(f"other {number}")
            # The reminder's settle would block the others, and the relay would stop when its buffer is full.
            assert not {"reminder", "follower"} & set(published)

            (connection.commit if commits else connection.rollback)()
            enqueue(db, "after", aggregate=ORDER)
            expected = ["follower", "after"] if commits else ["reminder", "follower", "after"]
            assert wait_for("after") == published + expected


@on(*SERVERS)
def test_a_withdrawal_locks_no_other_row_or_gap(db):
    with db.engine.begin() as connection:
        ids = outbox.enqueue_all(connection, [Message("due"), Message("reminder", delay=HOUR)])

    with db.engine.begin() as connection:
        assert [outbox.withdraw(connection, each) for each in ids] == [False, True]
        enqueue(db, "later")
        assert sorted(db.sql("SELECT event_type FROM outbox FOR UPDATE SKIP LOCKED")) == [("due",), ("later",)]


@on(*SERVERS)
def test_a_message_that_is_newer_than_the_transaction_is_withdrawn(db):
    with db.engine.begin() as connection:
        assert outbox.enqueued(connection) == []
        assert outbox.withdraw(connection, enqueue(db, "reminder", delay=HOUR))
