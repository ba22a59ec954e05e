"""What every adapter must do, on each database that its driver supports."""

from contextlib import closing
from datetime import datetime, timedelta, timezone
from functools import partial
from uuid import uuid4

import pytest
from drivers import DRIVERS
from support import (
    CASES,
    RUNS_REPEATS,
    SECRET,
    ReadingProxy,
    arguments_of,
    assert_delivered,
    assert_matches,
    new_database,
)
from werkzeug.local import LocalProxy

from posthaste_client import DuplicateKey, InvalidMessage, Message, NoTransaction, PayloadTooLarge, parse_webhook

MATRIX = [(name, kind) for name, (kinds, _) in DRIVERS.items() for kind in kinds]
# Each adapter and database, and each driver for which an adapter has its own code.
DISTINCT = [
    ("psycopg-begin", "postgres"),
    ("psycopg-async", "postgres"),
    ("psycopg2", "postgres"),
    ("asyncpg", "postgres"),
    ("pymysql-begin", "mysql"),
    ("mysqlclient-begin", "mariadb"),
    ("sqlite3", "sqlite"),
    ("django", "mariadb"),
    ("sqlalchemy-connection", "sqlite"),
    ("sqlalchemy-mysql-connector", "mariadb"),
    ("sqlalchemy-asyncpg", "postgres"),
]


@pytest.fixture(scope="module", params=MATRIX if RUNS_REPEATS else DISTINCT, ids="-on-".join)
def connect(request):
    name, kind = request.param
    with new_database(kind) as db:
        db.migrate()
        db.sql("CREATE TABLE orders (id integer)")
        yield partial(DRIVERS[name][1], db)


@pytest.fixture
def driver(connect):
    with closing(connect(autocommit=False)) as driver:
        with driver.transaction():
            for table in ["orders", "outbox", "outbox_key", "outbox_inbox"]:
                driver.sql(f"DELETE FROM {table}")
        yield driver


def test_a_receiver_gets_the_accepted_cases(driver):
    with driver.transaction():
        ids = [driver.call("enqueue", **arguments_of(case)) for case in CASES["accepted"]]
        uncommitted = driver.call("enqueued")

    assert [message.id for message in uncommitted] == ids
    for message, case in zip(uncommitted, CASES["accepted"], strict=True):
        assert_matches(message, case)
    assert_delivered([event for request in driver.db.webhooks() for event in parse_webhook(*request, SECRET)], ids)


def test_the_refused_cases_leave_the_transaction_usable(driver):
    with driver.transaction():
        driver.sql("INSERT INTO orders VALUES (1)")
        for case in CASES["refused"]:
            with pytest.raises(InvalidMessage, match=case["mentions"]) as refusal:
                driver.call("enqueue", **{"idempotency_key": "k"} | arguments_of(case))
            assert (refusal.type is PayloadTooLarge) == (case["error"] == "too_large"), case["name"]
        driver.call("enqueue", "e", idempotency_key="k")

    assert [driver.db.count(table) for table in ["orders", "outbox"]] == [1, 1]


def test_a_rollback_leaves_nothing(driver):
    with driver.transaction(commit=False):
        driver.call("enqueue", "e", idempotency_key="k")
    with driver.transaction(commit=False):
        driver.call("first_time", "invoicing", "k")

    assert [driver.db.count(table) for table in ["outbox", "outbox_key", "outbox_inbox"]] == [0, 0, 0]


def test_a_repeated_key_leaves_the_transaction_usable(driver):
    with driver.transaction():
        driver.call("enqueue", "first", idempotency_key="committed")

    with driver.transaction():
        driver.sql("INSERT INTO orders VALUES (1)")
        driver.call("enqueue", "second", idempotency_key="open")
        for key in ["committed", "open"]:
            with pytest.raises(DuplicateKey) as duplicate:
                driver.call("enqueue", "repeated", idempotency_key=key)
            assert duplicate.value.key == key
        driver.sql("INSERT INTO orders VALUES (2)")

    assert driver.db.sql("SELECT event_type FROM outbox ORDER BY seq") == [("first",), ("second",)]
    assert driver.db.count("orders") == 2


def test_autocommit_is_refused(driver, connect):
    with closing(connect(autocommit=True)) as outside:
        with pytest.raises(NoTransaction):
            outside.call("enqueue", "e", idempotency_key="k")
        with pytest.raises(NoTransaction):
            outside.call("first_time", "invoicing", "k")

    assert [driver.db.count(table) for table in ["outbox", "outbox_key", "outbox_inbox"]] == [0, 0, 0]


def test_uuids_and_delays(driver):
    key = uuid4()
    delays = [timedelta(hours=1, microseconds=1500), timedelta(days=3660)]
    before = datetime.now(timezone.utc) - timedelta(seconds=1)
    with driver.transaction():
        driver.call("enqueue", "e", aggregate=("order", key), idempotency_key=key, delay=timedelta(hours=-1))
        for delay in delays:
            driver.call("enqueue", "e", delay=delay)
        due, *delayed = driver.call("enqueued")
    after = datetime.now(timezone.utc) + timedelta(seconds=1)

    assert (due.aggregate, due.idempotency_key, due.due_at) == (("order", str(key)), str(key), None)
    for message, delay in zip(delayed, delays, strict=True):
        assert before < message.due_at - delay < after


def test_a_batch_stores_what_the_loop_would(driver):
    messages = [Message(**arguments_of(case)) for case in CASES["accepted"]]
    with driver.transaction():
        assert driver.call("enqueue_all", []) == []
        with pytest.raises(InvalidMessage, match=r"messages\[1\]: event_type"):
            driver.call("enqueue_all", [Message("e"), Message("")])
        ids = driver.call("enqueue_all", iter(messages))
        stored = driver.call("enqueued")

    assert [message.id for message in stored] == ids
    for message, case in zip(stored, CASES["accepted"], strict=True):
        assert_matches(message, case)


def test_a_batch_names_its_first_used_key(driver):
    with driver.transaction():
        driver.call("enqueue_all", [Message("e", idempotency_key=key) for key in "bc"])

    for keys, used in [("acbd", "c"), ("ada", "a")]:
        with driver.transaction(commit=False), pytest.raises(DuplicateKey) as duplicate:
            driver.call("enqueue_all", [Message("e", idempotency_key=key) for key in keys])
        assert duplicate.value.key == used
    assert driver.db.count("outbox") == 2


def test_a_message_is_not_due_before_its_time(driver):
    hour = timedelta(hours=1)
    start = datetime.now(timezone(5.5 * hour)).replace(microsecond=0)
    schedules = [{"due_at": start - hour}, {"due_at": start + hour}, {"delay": hour}]
    with driver.transaction():
        for schedule in schedules:
            driver.call("enqueue", "e", **schedule)
        driver.call("enqueue_all", [Message("e", **schedule) for schedule in schedules])
        times = [message.due_at for message in driver.call("enqueued")]

    end = datetime.now(timezone.utc) + timedelta(seconds=1)
    assert [time and start <= time - hour <= end for time in times] == [None, True, True] * 2


def test_only_an_untried_message_that_is_not_yet_due_is_withdrawn(driver):
    changes = {
        "ready": "next_attempt_at = NULL",
        "due": "next_attempt_at = " + ("1" if driver.db.kind == "sqlite" else "'2020-01-01'"),
        "tried": "attempt_count = 1" if driver.db.dialect == "mysql" else "attempts = 1",
        "failed": "last_error = 'HTTP 500'",
        "dead": "status = -1",
    }
    messages = [Message(name, idempotency_key=name, delay=timedelta(hours=1)) for name in ["reminder", *changes]]
    with driver.transaction():
        reminder, *others = driver.call("enqueue_all", messages)
        for name, change in changes.items():
            driver.sql(f"UPDATE outbox SET {change} WHERE event_type = '{name}'")

    for commit in [False, True]:
        with driver.transaction(commit):
            with pytest.raises(InvalidMessage, match="UUID"):
                driver.call("withdraw", "reminder")
            assert driver.call("withdraw", reminder.upper())
            assert not any(driver.call("withdraw", other) for other in [reminder, uuid4(), *others])
    assert [driver.db.count("outbox"), driver.db.count("outbox_key")] == [len(others), len(messages)]


def test_the_inbox_tells_ids_and_consumers_apart(driver):
    entries = [("a", "k"), ("a", "K"), ("a", "k "), ("A", "k"), ("a", 7), ("é", "🦀'\\%s?"), ("a", "日" * 85)]
    with driver.transaction():
        assert all(driver.call("first_time", *entry) for entry in entries)

    with driver.transaction():
        assert not any(driver.call("first_time", *entry) for entry in entries)
        for entry in [("", "k"), ("🦀" * 64, "k"), ("a", ""), ("a", "k" * 256), ("a", None)]:
            with pytest.raises(InvalidMessage):
                driver.call("first_time", *entry)
        driver.sql("INSERT INTO orders VALUES (1)")

    assert [driver.db.count(table) for table in ["orders", "outbox_inbox"]] == [1, len(entries)]


def test_clear_is_part_of_the_transaction(driver):
    with driver.transaction():
        driver.call("enqueue", "kept", idempotency_key="k")
        driver.call("first_time", "invoicing", "k")

    with driver.transaction(commit=False):
        driver.call("clear")
        assert driver.call("enqueued") == []
        assert driver.call("enqueue", "again", idempotency_key="k")
        assert driver.call("first_time", "invoicing", "k")

    assert driver.db.sql("SELECT event_type FROM outbox") == [("kept",)]


def test_another_outbox_is_installed_and_uninstalled(driver):
    before = driver.db.tables()
    driver.outbox = type(driver.outbox)("events")
    with driver.transaction():
        driver.call("install")
    with driver.transaction():
        driver.call("enqueue", "e")
    assert driver.db.count("events") == 1

    with driver.transaction():
        driver.call("uninstall")
    assert driver.db.tables() == before


@pytest.mark.parametrize("proxy_class", [LocalProxy, ReadingProxy])
def test_a_proxy_writes_in_the_transaction_of_each_request(driver, connect, proxy_class):
    requests = []
    proxy = proxy_class(lambda: requests[-1].handle)

    def serve(request, name, commit):
        requests.append(request)
        with request.transaction(commit):
            reminder = request.wait(request.outbox.enqueue(proxy, "reminder", delay=timedelta(hours=1)))
            request.wait(request.outbox.enqueue_all(proxy, [Message(name)]))
            assert request.wait(request.inbox.first_time(proxy, "invoicing", name))
            assert request.wait(request.outbox.withdraw(proxy, reminder))

    serve(driver, "first", commit=True)
    with closing(connect(autocommit=False)) as other:
        serve(other, "failed", commit=False)
        serve(other, "last", commit=True)

    assert driver.db.sql("SELECT event_type FROM outbox ORDER BY seq") == [("first",), ("last",)]
    assert driver.db.count("outbox_inbox") == 2
