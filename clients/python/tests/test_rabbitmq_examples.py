"""Runs the RabbitMQ consumers of the examples, in Python and in TypeScript."""

import os
import shutil
import signal
import subprocess
import sys
import time

import amqp
import kombu
import pytest
from support import PROGRAMS, ROOT, on, run

from posthaste_client import Message, Outbox

BROKER = os.environ["POSTHASTE_TEST_RABBITMQ"]
STATES = ["created", "paid", "shipped"]

# Records each change in order, and fails the payment of the orders in `failing`.
OBSERVER = """
    CREATE TABLE changes (number serial, id bigint, state text);
    CREATE TABLE failing (id bigint);
    CREATE SEQUENCE failures;
    CREATE FUNCTION observe() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF NEW.state = 'paid' AND NEW.id IN (TABLE failing) THEN
            IF nextval('failures') = 1 THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); END IF;
            RAISE 'order % fails', NEW.id;
        END IF;
        INSERT INTO changes (id, state) VALUES (NEW.id, NEW.state);
        RETURN NULL;
    END $$;
    CREATE TRIGGER observe AFTER INSERT OR UPDATE ON order_states FOR EACH ROW EXECUTE FUNCTION observe()"""

pytestmark = on("postgres")


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.fixture(scope="module", params=["aio-pika", "amqplib"])
def example(request, tmp_path_factory):
    """The example's directory, and the command that starts it."""
    source = PROGRAMS / "examples" / request.param
    if request.param == "aio-pika":
        return source, [sys.executable, source / "consumer.py"]

    # Node.js looks for packages in each parent directory. The outer one has the drivers.
    outer = tmp_path_factory.mktemp("amqplib")
    (outer / "node_modules").symlink_to((ROOT / "clients/node_modules").resolve())
    project = shutil.copytree(source, outer / "project", ignore=shutil.ignore_patterns("node_modules", "dist"))
    (project / "node_modules").mkdir()
    (project / "node_modules/posthaste-client").symlink_to(ROOT / "clients/typescript")
    run("npm", "run", "build", cwd=project)
    return source, ["node", project / "dist/consumer.js"]


class Service:
    def __init__(self, db, command, channel, directory):
        self.db = db
        self.command = command
        self.channel = channel
        self.directory = directory
        self.name = db.url.database
        self.replicas = []

    def start(self):
        """Returns a new replica once it has subscribed, and a function that reads its log."""
        env = {"DATABASE_URL": self.db.plain_url, "AMQP_URL": BROKER, "EXCHANGE": self.name, "QUEUE": self.name}
        env["PYTHONPATH"] = str(ROOT / "clients/python/src")
        log = self.directory / f"{len(self.replicas)}.log"
        with log.open("w") as output:
            replica = subprocess.Popen(self.command, env=os.environ | env, stdout=output, stderr=output)
        self.replicas.append(replica)

        until(lambda: "consuming" in log.read_text() or replica.poll() is not None)
        assert replica.poll() is None, log.read_text()
        return replica, log.read_text

    def publish(self, messages):
        with self.db.engine.begin() as connection:
            Outbox().enqueue_all(connection, messages)
        self.db.drain(BROKER, f"--set=exchange={self.name}")

    def changes(self, count):
        until(lambda: self.db.count("changes") >= count)
        return self.db.sql("SELECT id, state FROM changes ORDER BY number")

    def count_rejected(self):
        return self.channel.queue_declare(f"{self.name}.rejected", passive=True).message_count

    def close(self):
        for replica in self.replicas:
            replica.kill()
            replica.wait()
        self.channel.queue_delete(self.name)
        self.channel.queue_delete(f"{self.name}.rejected")
        self.channel.exchange_delete(self.name)


@pytest.fixture
def service(example, db, tmp_path):
    source, command = example
    db.migrate()
    db.sql((source / "schema.sql").read_text("utf-8"), OBSERVER)
    with kombu.Connection(BROKER) as broker:
        service = Service(db, command, broker.channel(), tmp_path)
        yield service
        service.close()


def event(order, state):
    """All events have one key, so the test knows their order in the queue."""
    return Message(f"order.{state}", {"id": order}, aggregate=("customer", 1))


def test_a_backlog_stays_in_order_when_a_standby_takes_over_a_failing_message(service, db):
    db.sql("INSERT INTO failing VALUES (5), (10)")
    expected = [(order, state) for order in range(20) for state in STATES]
    active, log = service.start()
    service.publish(event(*change) for change in expected)

    for order, stop in [(5, signal.SIGKILL), (10, signal.SIGTERM)]:
        standby = service.start()
        until(lambda order=order, log=log: f"order {order} fails" in log())
        active.send_signal(stop)
        active.wait(120)

        active, log = standby
        until(lambda order=order, log=log: f"order {order} fails" in log())
        db.sql(f"DELETE FROM failing WHERE id = {order}")

    assert service.changes(len(expected)) == expected
    assert service.count_rejected() == 0


def test_poison_messages_are_kept_aside_and_duplicates_are_skipped(service, db):
    service.start()
    payloads = [None, b"\xff", "{", "null", [], {}, {"id": "7"}, {"id": True}, {"id": 2**63}, "[" * 100_000]
    service.publish([Message("order.paid", payload) for payload in payloads])
    service.channel.basic_publish(amqp.Message('{"id": 7}', type="order.paid"), service.name, "order.paid")

    service.publish([event(1, "created"), event(1, "viewed"), event(1, "paid")])
    db.cli("replay", "--event-type=order.created", "--yes")
    service.publish([event(1, "shipped")])

    assert service.changes(3) == [(1, state) for state in STATES]
    until(lambda: service.count_rejected() == len(payloads) + 1)


def test_a_consumer_subscribes_again_after_the_broker_has_cancelled_it(service):
    _, log = service.start()
    service.channel.queue_delete(service.name)
    until(lambda: log().count("consuming") == 2)

    service.publish([event(1, "created")])
    assert service.changes(1) == [(1, "created")]
