"""Tasks through the real relay, RabbitMQ and a worker."""

import asyncio
import os
import queue
import uuid
from contextlib import contextmanager
from contextvars import copy_context
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from functools import partial
from unittest.mock import Mock, patch

import kombu
import pytest
from celery import Celery, Task, group
from celery.contrib.testing.worker import start_worker
from sqlalchemy import NullPool
from sqlalchemy.ext.asyncio import create_async_engine
from support import on, repeats

from posthaste_client import DuplicateKey, InvalidMessage, Outbox
from posthaste_client.celery import enqueue_task, enqueue_task_async

BROKER = os.environ["POSTHASTE_TEST_RABBITMQ"]


@pytest.fixture
def app():
    """An app whose broker does not answer."""
    with Celery(broker="amqp://127.0.0.1:1") as app:
        yield app


@pytest.fixture
def task(app):
    @app.task(name="add", shared=False)
    def add(a=0, b=0):
        return a + b

    return add


@pytest.fixture
def connection(db):
    db.migrate()
    with db.engine.connect() as connection:
        yield connection


@pytest.fixture
def broker_queue(app):
    name = f"posthaste_test_{uuid.uuid4().hex}"
    app.conf.update(broker_url=BROKER, task_default_queue=name)
    with kombu.Connection(BROKER) as broker:
        declared = app.amqp.queues[name](broker.channel())
        declared.declare()
        yield declared
        declared.delete()
        declared.exchange.delete()


@on("postgres", *repeats("mysql", "mariadb", "sqlite"))
def test_the_broker_gets_what_apply_async_sends(db, connection, task, broker_queue):
    call = ["café", Decimal("1.10")], {}
    options = {
        "task_id": "task-1",
        "link": task.s(1),
        "link_error": [task.s(2)],
        "priority": 7,
        "headers": {"tenant": "acme", "nested": {"flags": [True, None, 1.5]}},
        "expires": datetime.now(timezone.utc) + timedelta(days=1),
        "time_limit": 60,
        "soft_time_limit": 30,
        "shadow": "sum",
        "ignore_result": True,
        "reply_to": "replies",
    }
    task.app.conf.broker_transport_options = {"confirm_publish": True}
    task.apply_async(*call, **options)
    direct = broker_queue.get(no_ack=True)

    assert enqueue_task(connection, task, *call, **options) == "task-1"
    connection.commit()
    db.drain(BROKER)
    relayed = broker_queue.get(no_ack=True)

    assert relayed.decode() == direct.decode()
    assert {name: relayed.headers[name] for name in direct.headers} == direct.headers
    for name in ["priority", "correlation_id", "reply_to", "content_type", "delivery_mode"]:
        assert relayed.properties[name] == direct.properties[name]


@on("postgres")
def test_a_worker_runs_retries_and_links_committed_tasks(db, connection, app, broker_queue):
    reports = queue.Queue()

    @app.task(name="report", shared=False)
    def report(text):
        reports.put(text)

    @app.task(name="ship", bind=True, shared=False)
    def ship(task, order):
        if task.request.retries == 0:
            raise task.retry(countdown=0)
        return "shipped " + order

    enqueue_task(connection, report, ["rolled back"])
    connection.rollback()
    enqueue_task(connection, report, ["expired"], expires=-60)
    enqueue_task(connection, ship, ["a\0"], link=report.s())
    enqueue_task(connection, ship.s(None).on_error(report.si("failed")))
    connection.commit()
    db.drain(BROKER)

    with start_worker(app, perform_ping_check=False, shutdown_timeout=120):
        assert {reports.get(timeout=120) for _ in range(2)} == {"shipped a\0", "failed"}


def test_countdown_and_eta_wait_in_the_outbox(connection, app, task):
    app.conf.update(task_default_queue_type="quorum", task_default_exchange_type="topic")
    hour = timedelta(hours=1)
    eta = datetime.now(timezone(-5 * hour)) + hour
    for options in [{"countdown": 3600}, {"eta": eta}, {"eta": eta.isoformat()}]:
        enqueue_task(connection, task, **options)
    enqueue_task(connection, task.s().set(countdown=3600))
    enqueue_task(connection, task, eta=eta - 2 * hour)

    *delayed, overdue = Outbox().enqueued(connection)
    assert overdue.due_at is None
    for message in delayed:
        assert (message.event_type, message.aggregate, message.headers["eta"]) == ("celery", None, "null")
        assert abs(message.due_at - eta) < hour / 2


def test_routes_defaults_and_an_overridden_apply_async_apply(connection, app, task):
    class TenantTask(Task):
        def apply_async(self, *arguments, **options):
            return super().apply_async(*arguments, headers={"tenant": "acme"}, **options)

    @app.task(base=TenantTask, queue="own", priority=3, shared=False)
    def configured():
        pass

    app.conf.task_routes = {"add": "routed", "remote.*": "remote"}
    for each in [task, "add", "remote.task", task.s().set(queue="given"), configured]:
        enqueue_task(connection, each)

    messages = Outbox().enqueued(connection)
    assert [message.event_type for message in messages] == ["routed", "routed", "remote", "given", "own"]
    assert (messages[-1].headers["priority"], messages[-1].headers["tenant"]) == ("3", "acme")


def test_the_applications_correlation_header_is_kept(db, connection, task, broker_queue):
    enqueue_task(connection, task, headers={"Correlation-ID": "request-1", "x-outbox-attempt": 3})
    connection.commit()
    db.drain(BROKER)
    assert broker_queue.get(no_ack=True).headers["Correlation-ID"] == "request-1"


def test_nothing_runs_or_connects(connection, app, task):
    app.conf.update(task_always_eager=True, task_send_sent_event=True, result_backend="rpc://")
    enqueue_task(connection, task, [1, 2], idempotency_key="k")
    with pytest.raises(DuplicateKey):
        enqueue_task(connection, task, [1, 2], idempotency_key="k")

    [message] = Outbox().enqueued(connection)
    assert message.json()[0] == [1, 2]
    assert task.delay(1, 2).get() == 3


def test_options_that_cannot_be_applied_are_refused(connection, task):
    refused = [
        ("compression", "gzip"),
        ("serializer", "pickle"),
        ("exchange", "other"),
        ("routing_key", "other"),
        ("retry", False),
        ("producer", object()),
        ("delivery_mode", 1),
        ("priority", 256),
        ("eta", datetime(2030, 1, 1)),
        ("countdown", "10"),
        ("coutdown", 10),
        ("reply_to", "amq.rabbitmq.reply-to"),
        *(("headers", {"a": value}) for value in [2**64, float("nan"), ["\0"], b"", {1: 2}]),
        ("headers", {"Correlation-ID": "x" * 256}),
        *(("headers", {name: "1"}) for name in ["Priority", "CC"]),
    ]
    for name, value in refused:
        with pytest.raises(InvalidMessage, match=name.removesuffix("s")):
            enqueue_task(connection, task, **{name: value})

    for workflow in [task.s() | task.s(), group(task.s(), task.s())]:
        with pytest.raises(InvalidMessage, match="cannot be enqueued"):
            enqueue_task(connection, workflow)
    for arguments in [[1, 2, 3], "ab"]:
        with pytest.raises(TypeError):
            enqueue_task(connection, task, arguments)
    assert Outbox().enqueued(connection) == []


@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        ({"task_compression": "gzip"}, "compression"),
        ({"task_serializer": "pickle"}, "serializer"),
        ({"task_protocol": 1}, "task_protocol"),
        ({"broker_url": "redis://127.0.0.1:1"}, "RabbitMQ"),
        ({"task_default_exchange_type": "fanout"}, "exchange"),
        ({"task_routes": {"add": {"exchange": "other", "routing_key": "a"}}}, "exchange"),
    ],
)
def test_settings_that_cannot_be_applied_are_refused(connection, app, task, setting, cause):
    app.conf.update(setting)
    with pytest.raises(InvalidMessage, match=cause):
        enqueue_task(connection, task)


def test_an_asynchronous_transaction(db, connection, task):
    async def enqueue():
        async with create_async_engine(db.url_for("aiosqlite"), poolclass=NullPool).begin() as transaction:
            return await enqueue_task_async(transaction, task)

    assert asyncio.run(enqueue()) == Outbox().enqueued(connection)[0].headers["id"]


def do_nothing():
    pass


def for_tenant(options):
    return options | {"headers": {"tenant": "acme"}}


class TenantApp(Celery):
    def send_task(self, name, args=None, kwargs=None, **options):
        return super().send_task(name, args, kwargs, **for_tenant(options))


class DelayingApp(Celery):
    """It drops the other options, including the producer."""

    def send_task(self, name, args=None, kwargs=None, countdown=0, **options):
        return Celery.send_task(self, name, args, kwargs, **for_tenant({"countdown": 2 * countdown}))


def wrapped_app(**settings):
    app = Celery(**settings)
    original = app.send_task
    app.send_task = lambda *arguments, **options: original(*arguments, **for_tenant(options))
    return app


@pytest.mark.parametrize(("create", "hours"), [(TenantApp, 1), (DelayingApp, 2), (wrapped_app, 1)])
def test_an_overridden_send_task_applies_without_the_broker(connection, create, hours):
    start = datetime.now(timezone.utc) - timedelta(seconds=1)
    with create(broker="amqp://127.0.0.1:1", backend="rpc://") as app:
        app.conf.update(task_send_sent_event=True, task_default_queue_type="quorum", task_default_exchange_type="topic")
        for task in [app.task(name="known", shared=False)(do_nothing), "unknown"]:
            enqueue_task(connection, task, countdown=3600)

    known, unknown = Outbox().enqueued(connection)
    for message in [known, unknown]:
        assert (message.headers["tenant"], message.headers["eta"]) == ("acme", "null")
        assert message.headers["ignore_result"] != "true"
        assert start < message.due_at - timedelta(hours=hours) < datetime.now(timezone.utc) + timedelta(seconds=1)


def test_a_mock_of_send_task_is_ignored(connection, app, task):
    app.send_task = Mock()
    enqueue_task(connection, task)
    app.send_task.assert_not_called()
    assert len(Outbox().enqueued(connection)) == 1


@pytest.mark.parametrize("stub", [Mock(), lambda *arguments, **options: None, lambda name, args=None: None])
@pytest.mark.parametrize("owner", [None, TenantApp, Celery])
def test_a_stub_of_send_task_does_not_replace_the_task(connection, monkeypatch, owner, stub):
    with (owner or TenantApp)(broker="memory://") as app:
        monkeypatch.setattr(owner or app, "send_task", stub)
        enqueue_task(connection, "add", countdown=3600)

    [message] = Outbox().enqueued(connection)
    assert message.due_at is not None
    assert ("tenant" in message.headers) == (owner is None)


@pytest.fixture(params=["assigned", "subclass"])
def override(request, app):
    """A decorator that replaces the app's `send_task` with a method."""

    def replace(method):
        if request.param == "assigned":
            app.send_task = partial(method, app)
        else:
            app.__class__ = type("App", (Celery,), {"send_task": method})

    return replace


def test_a_send_task_that_calls_enqueue_task_enqueues_once(connection, app, task, override):
    @override
    def send_task(self, name, args=None, kwargs=None, **options):
        return self.AsyncResult(enqueue_task(connection, name, [2 * args[0]], headers={"tenant": "acme"}))

    ids = [
        app.send_task("remote", [1]).id,
        task.delay(2).id,
        enqueue_task(connection, task, [3], countdown=3600, idempotency_key="k"),
    ]

    messages = Outbox().enqueued(connection)
    assert [message.headers["id"] for message in messages] == ids
    assert [message.json()[0] for message in messages] == [[2], [4], [3]]
    assert {message.headers["tenant"] for message in messages} == {"acme"}
    assert messages[-1].idempotency_key == "k"
    assert messages[-1].due_at is not None


def test_a_send_task_can_pass_its_options_to_enqueue_task(connection, app, override):
    @override
    def send_task(self, *arguments, **options):
        return enqueue_task(connection, *arguments, **options)

    app.send_task("remote", queue="mail")
    assert [message.event_type for message in Outbox().enqueued(connection)] == ["mail"]


def test_a_send_task_can_enqueue_a_further_task(connection, task, override):
    @override
    def send_task(self, *arguments, **options):
        enqueue_task(connection, "audit")
        return Celery.send_task(self, *arguments, **options)

    enqueue_task(connection, task)
    assert [message.headers["task"] for message in Outbox().enqueued(connection)] == ["audit", "add"]


@pytest.mark.parametrize("fault", ["renames", "sends twice", "uses the broker", "raises"])
def test_a_send_task_that_cannot_work_can_be_skipped(connection, app, task, override, fault):
    @override
    def send_task(self, name, *arguments, **options):
        if fault == "renames":
            enqueue_task(connection, f"shop.{name}")
        elif fault == "sends twice":
            for _ in range(2):
                Celery.send_task(self, name, *arguments, **options)
        elif fault == "uses the broker":
            Celery(broker="memory://", set_as_current=False).send_task(name)
        else:
            raise LookupError

    with pytest.raises(LookupError if fault == "raises" else InvalidMessage, match="posthaste_skip_send_task"):
        enqueue_task(connection, task)
    assert Outbox().enqueued(connection) == []

    app.conf.posthaste_skip_send_task = True
    enqueue_task(connection, task)
    assert len(Outbox().enqueued(connection)) == 1


@pytest.mark.parametrize("copies", [1, 3])
def test_a_send_task_can_enqueue_further_tasks_of_the_same_name(connection, task, override, copies):
    @override
    def send_task(self, name, args=None, kwargs=None, **options):
        if args[0] > 0:
            enqueue_task(connection, name, [args[0] - 1], queue="shadow")
        return Celery.send_task(self, name, args, kwargs, **options)

    enqueue_task(connection, task, [copies])
    assert [message.event_type for message in Outbox().enqueued(connection)] == ["shadow"] * copies + ["celery"]


@pytest.mark.parametrize(("sends", "count"), [(True, 2), (False, 1)])
def test_a_later_call_in_the_context_of_send_task(connection, task, override, sends, count):
    contexts = []

    @override
    def send_task(self, *arguments, **options):
        contexts.append(copy_context())
        if sends:
            Celery.send_task(self, *arguments, **options)

    enqueue_task(connection, task)
    contexts[0].run(enqueue_task, connection, task)
    assert len(Outbox().enqueued(connection)) == count


def test_a_spy_on_celerys_own_send_task_is_called(connection, task):
    with patch.object(Celery, "send_task", autospec=True, side_effect=Celery.send_task) as spy:
        enqueue_task(connection, task)
    spy.assert_called_once()
    assert len(Outbox().enqueued(connection)) == 1


def test_a_send_task_that_repeats_the_call_runs_once_for_it(connection, task, override):
    runs = []

    @override
    def send_task(self, name, args=None, kwargs=None, **options):
        runs.append(name)
        return self.AsyncResult(enqueue_task(connection, name, args, kwargs))

    enqueue_task(connection, task, [1])
    assert runs == ["add"]
    assert len(Outbox().enqueued(connection)) == 1


def test_a_send_task_can_copy_its_task_to_another_outbox(connection, task, override):
    archive = Outbox("archive")
    archive.install(connection)
    remaining = [archive]

    @override
    def send_task(self, name, args=None, kwargs=None, **options):
        if remaining:
            enqueue_task(connection, name, args, kwargs, outbox=remaining.pop())
        return Celery.send_task(self, name, args, kwargs, **options)

    enqueue_task(connection, task, [1])
    assert [len(each.enqueued(connection)) for each in (Outbox(), archive)] == [1, 1]


def test_the_end_of_a_recursion_raises_nothing_in_the_application(connection, app, override):
    errors = []

    @contextmanager
    def catching():
        try:
            yield
        except BaseException as error:
            errors.append(error)

    class CatchingTask(Task):
        def apply_async(self, *arguments, **options):
            with catching():
                return super().apply_async(*arguments, **options)

    @app.task(base=CatchingTask, shared=False)
    def notify():
        pass

    @override
    def send_task(self, name, args=None, kwargs=None, **options):
        with catching():
            return self.AsyncResult(enqueue_task(connection, notify, headers={"tenant": "acme"}))

    enqueue_task(connection, notify)
    assert errors == []
    assert [message.headers["tenant"] for message in Outbox().enqueued(connection)] == ["acme"]


def test_a_stamp_reaches_a_send_task_under_any_name(connection, task, override):
    override(lambda *arguments, **options: Celery.send_task(*arguments, **options))
    signature = task.s()
    signature.stamp(function="billing")
    enqueue_task(connection, signature)
    assert len(Outbox().enqueued(connection)) == 1


@pytest.mark.parametrize("days", [100, 200, 300])
def test_a_wrapper_in_celerys_own_class_keeps_the_countdown_exact(connection, monkeypatch, app, task, days):
    """Sentry installs such a wrapper. Celery 5.5 would add the countdown to the local time, across a clock change."""
    original = Celery.send_task
    monkeypatch.setattr(Celery, "send_task", lambda *arguments, **options: original(*arguments, **options))
    app.conf.timezone = "Europe/Berlin"
    delay = timedelta(days=days)

    enqueue_task(connection, task, countdown=delay.total_seconds())
    [message] = Outbox().enqueued(connection)
    assert abs(message.due_at - delay - datetime.now(timezone.utc)) < timedelta(minutes=30)


class Unprintable(int):
    def __repr__(self):
        raise RuntimeError("the object is detached")


def test_arguments_without_a_repr_reach_a_send_task(connection, task, override):
    def send_task(app, name, args, *arguments, **options):
        if args[0] < 2:
            enqueue_task(connection, task, [Unprintable(args[0] + 1)], argsrepr="hidden")
        return Celery.send_task(app, name, args, *arguments, **options)

    override(send_task)
    enqueue_task(connection, task, [Unprintable(0)], argsrepr="hidden")
    assert len(Outbox().enqueued(connection)) == 3
