"""Runs the commands of the runbook and of the alerts, with and without fan-out and many outboxes.

Each test causes the same incident in all outboxes and at all destinations. The commands must repair it only where the alert says.
"""

import json
import os
import re
import shlex
import subprocess
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import product
from threading import Thread
from urllib.request import urlopen
from uuid import UUID

import pytest
from conftest import ROOT, run

PAGE = (ROOT / "docs/runbook.md").read_text("utf-8")
ALERTS = (ROOT / "ops/prometheus/alerts.yaml").read_text("utf-8")

# The tables of each layout, by outbox name. Alerts are about the last outbox.
TABLES = {
    "single": {"outbox": "outbox"},
    "named": {"billing": "billing_outbox", "orders": "orders_outbox"},
    "pattern": {"tenant_a.outbox": "tenant_a.outbox", "tenant_b.outbox": "tenant_b.outbox"},
}
WITHOUT_GRACE = ["--grace-period", "0s"]
FAIL_ONCE = ["--max-attempts", "1", *WITHOUT_GRACE]
RETRY_IN_AN_HOUR = ["--retry-backoff", "fixed", "--retry-base", "1h", *WITHOUT_GRACE]

# The database, the layout, and whether messages fan out. Commands on PostgreSQL cost more CPU time, so fewer tests use it.
SETUPS = {
    "plain": ("sqlite", "single", False),
    "fan-out": ("sqlite", "single", True),
    "named": ("sqlite", "named", False),
    "named-fan-out": ("sqlite", "named", True),
    "pattern": ("postgres", "pattern", False),
    "pattern-fan-out": ("postgres", "pattern", True),
}


def setups(*names):
    return pytest.mark.parametrize(("db", "layout", "fan_out"), [SETUPS[name] for name in names], ids=names, indirect=["db"])


def commands_under(heading):
    section = re.search(rf"^#+ {heading}\n(.*?)(?=^## |\Z)", PAGE, re.M | re.S)[1]
    return [command.strip() for command in re.findall(r"(?:^|`)((?:posthaste|export|unset) [^`#\n]+)", section, re.M)]


def commands_of_alert(name, labels):
    rule = ALERTS.split(f"- alert: {name}\n")[1]
    text = re.search(r"description: (.*)", rule)[1]

    def expand_with(match):
        label, body = match.groups()
        return body.replace("{{ . }}", labels[label]) if label in labels else ""

    text = re.sub(r"{{ with \$labels\.(\w+) }}(.*?){{ end }}", expand_with, text)
    text = re.sub(r"{{ \$labels\.(\w+) }}", lambda match: labels[match[1]], text)
    return re.findall(r"`(posthaste [^`]+)`", text)


def until(condition):
    deadline = time.monotonic() + 120
    while not (result := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.5)
    return result


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        _, outbox, destination = self.path.split("/")
        if self.server.status == 204:
            self.server.received.setdefault((outbox, destination), []).append(self.headers["x-outbox-event-type"])
        self.send_response(self.server.status)
        self.end_headers()


class Deployment:
    """Outboxes, the relay's configuration, and a webhook that stands in for the destinations."""

    def __init__(self, db, layout, fan_out, webhook, config):
        self.db = db
        self.layout = layout
        self.fan_out = fan_out
        self.webhook = webhook
        self.config = config

        self.tables = TABLES[layout]
        self.destinations = ["shop", "audit"] if fan_out else ["default"]
        self.outbox = list(self.tables)[-1]
        self.destination = self.destinations[-1]
        self.labels = {"destination": self.destination}
        if layout != "single":
            self.labels["outbox"] = self.outbox

    def configure(self, destinations):
        lines = ["[database]", f'url = "{self.db.plain_url}"']
        if self.layout == "pattern":
            lines.append('outboxes = ["tenant_*.outbox"]')
        if self.layout == "named":
            for name, table in self.tables.items():
                lines += [f"[outboxes.{name}]", f'table = "{table}"']

        for name in destinations:
            lines.append("[relay]" if name == "default" else f"[destinations.{name}]")
            lines.append(f'to = "http://127.0.0.1:{self.webhook.server_port}/{{outbox}}/{name}"')
        if destinations != ["default"]:
            lines += ["[[routes]]", 'event_type = "order.*"', f"to = {json.dumps(destinations)}"]
        self.config.write_text("\n".join(lines))

    def cli(self, *arguments):
        return run(os.environ["POSTHASTE_TEST_BINARY"], *arguments, POSTHASTE_CONFIG=str(self.config)).stdout

    def enqueue(self, event_type, order=7, delayed=False):
        """Enqueues a message in each outbox, and returns its id in the alert's outbox."""
        due = "NULL"
        if delayed:
            due = "'2100-01-01'" if self.db.kind == "postgres" else "4102444800000"
        statements = [
            f"INSERT INTO {table} (event_type, payload, aggregate_type, aggregate_id, next_attempt_at) "
            f"VALUES ('{event_type}', '1', 'order', '{order}', {due}) RETURNING id"
            for table in self.tables.values()
        ]
        [(stored,)] = self.db.sql(*statements)
        return str(UUID(bytes=stored) if isinstance(stored, bytes) else stored)

    def drain(self, *options, status=204):
        """Returns the event types that the webhook accepted, by outbox and destination."""
        self.webhook.status = status
        self.webhook.received = {}
        self.cli("relay", "--drain", "--max-in-flight", "1", "--lease", "5m", "--publish-timeout", "2m", *options)
        return self.webhook.received

    @contextmanager
    def running_relay(self):
        """Yields a function that returns the relay's metrics."""
        command = [os.environ["POSTHASTE_TEST_BINARY"], "relay", "--config", self.config, "--http", "127.0.0.1:0"]
        log = self.config.with_name("relay.log")
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as process:

            def metrics():
                with urlopen(f"http://{address}/metrics", timeout=120) as response:
                    return response.read().decode()

            try:
                address = until(lambda: re.search(r"address=(\S+)\n", log.read_text()))[1]
                yield metrics
            finally:
                process.terminate()

    def only_at_the_alert(self, *event_types):
        return {(self.outbox, self.destination): list(event_types)}

    def in_the_alerts_outbox(self, *event_types):
        return {(self.outbox, destination): list(event_types) for destination in self.destinations}

    def run_alert(self, name):
        """Runs the command in an alert's description, without selecting an outbox first."""
        [command] = commands_of_alert(name, self.labels)
        return self.cli(*shlex.split(command)[1:])


class Operator:
    """Follows one section of the runbook. Leaving the `with` block fails if a command of the section was not run."""

    def __init__(self, deployment, heading):
        self.deployment = deployment
        self.commands = commands_under(heading)
        self.untried = set(self.commands)

        self.environment = {}
        self.export("Runbook", str(deployment.config))
        if "outbox" in deployment.labels:
            self.export("From an alert to a command", deployment.labels["outbox"])

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        assert error or not self.untried

    def export(self, heading, value):
        [command] = [command for command in commands_under(heading) if command.startswith("export ")]
        self.environment[re.match(r"export (\w+)=", command)[1]] = value
        self.untried.discard(command)

    def unselect_outbox(self):
        [command] = [command for command in self.commands if command.startswith("unset ")]
        self.environment.pop(command.split()[1], None)
        self.untried.discard(command)

    def run(self, pattern, message_id=None, in_branch=True, code=0):
        """Runs the command that matches. If the page has a variant for fan-out, that variant is used for a branch."""
        variants = [it for it in self.commands if re.fullmatch(f"posthaste {pattern}", it.replace(" --destination NAME", ""))]
        assert variants, f"the section has no command like {pattern}"
        self.untried -= set(variants)
        wants_destination = self.deployment.fan_out and in_branch
        command = next((it for it in variants if ("--destination" in it) == wants_destination), variants[0])

        values = {
            "posthaste": os.environ["POSTHASTE_TEST_BINARY"],
            "NAME": self.deployment.destination,
            "ID": message_id,
            "KEY": message_id,
        }
        arguments = [values.get(word, word) for word in shlex.split(command)]
        return run(*arguments, code=code, **self.environment).stdout


@pytest.fixture(scope="module")
def webhook():
    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def deployment(db, layout, fan_out, webhook, tmp_path):
    if layout == "pattern":
        db.sql("CREATE SCHEMA tenant_a", "CREATE SCHEMA tenant_b")
    deployment = Deployment(db, layout, fan_out, webhook, tmp_path / "posthaste.toml")
    deployment.configure(deployment.destinations)
    deployment.cli("migrate")
    return deployment


@setups("plain", "fan-out", "named", "pattern-fan-out")
def test_a_failing_event_type_is_named_and_retried(deployment):
    deployment.enqueue("order.paid")
    deployment.enqueue("order.reminder", order=8, delayed=True)
    deployment.drain(*RETRY_IN_AN_HOUR, status=422)
    assert "1 pending order.paid message has failed" in deployment.run_alert("PosthasteStillOverdue")

    with Operator(deployment, "One event type fails") as operator:
        assert re.search(r"order\.paid .* HTTP 422", operator.run("list .*"))
        assert f"would retry {len(deployment.destinations)} message" in operator.run("retry .* --dry-run")
        operator.run("retry --state failed")
        assert deployment.drain() == deployment.only_at_the_alert("order.paid")


@setups("plain", "fan-out", "named", "named-fan-out")
def test_a_stuck_key_continues(deployment):
    def block_two_keys(first_order, delayed=False):
        blockers = []
        for order in [first_order, first_order + 1]:
            blockers.append(deployment.enqueue("order.blocker", order, delayed))
            deployment.enqueue("order.next", order)
        return blockers

    def drain_sorted():
        return {place: sorted(event_types) for place, event_types in deployment.drain().items()}

    expected = ["order.blocker", "order.next", "order.next"]
    with Operator(deployment, "A key is stuck") as operator:
        retried, cancelled = block_two_keys(7)
        deployment.drain(*RETRY_IN_AN_HOUR, status=500)
        assert retried in deployment.run_alert("PosthasteBlockedMessages")
        assert re.search(r"order\.blocker .* HTTP 500", deployment.run_alert("PosthasteFailures"))
        assert retried in operator.run("explain .*")
        assert "HTTP 500" in operator.run("show .*", retried)
        operator.run("retry .*", retried)
        operator.run("cancel .*", cancelled)
        assert drain_sorted() == deployment.only_at_the_alert(*expected)

        redriven, discarded = block_two_keys(10)
        deployment.drain(*FAIL_ONCE, "--on-dead", "park", status=500)
        operator.run("redrive .*", redriven)
        operator.run("discard .*", discarded)
        assert drain_sorted() == deployment.only_at_the_alert(*expected)

        retried, cancelled = block_two_keys(20, delayed=True)
        operator.run("retry .*", retried, in_branch=False)
        operator.run("cancel .*", cancelled, in_branch=False)
        assert drain_sorted() == deployment.in_the_alerts_outbox(*expected)


@setups("plain", "fan-out", "named", "pattern-fan-out")
def test_dead_letters_are_redriven_and_then_replayed(deployment):
    dead = deployment.enqueue("order.paid")
    waiting = deployment.enqueue("order.reminder", order=8, delayed=True)
    deployment.drain(*FAIL_ONCE, status=500)
    assert dead in deployment.run_alert("PosthasteDeadMessages")

    with Operator(deployment, "Dead letters or failing publishes") as operator:
        assert "HTTP 500" in operator.run("list --state dead.*")
        deployment.cli("cancel", waiting, "--all-outboxes")
        assert "discarded 1 message" in operator.run("discard .*")
        assert "would redrive 1 message" in operator.run("redrive .* --dry-run")
        operator.run("redrive .* --rate 100")
        assert deployment.drain() == deployment.only_at_the_alert("order.paid")

    deployment.cli("redrive", "--all", "--all-outboxes")
    deployment.drain()
    with Operator(deployment, "A consumer missed messages") as operator:
        assert "published" in operator.run("list .*", dead)
        assert "would replay 1 message" in operator.run("replay .* --dry-run")
        operator.run("replay .* 2h")
        assert deployment.drain() == deployment.only_at_the_alert("order.paid")


@setups("plain", "pattern", "named-fan-out")
def test_an_outage_is_explained_and_its_destination_paused(deployment):
    deployment.enqueue("order.paid")
    deployment.webhook.status = 503
    outage = re.compile(rf"{deployment.destination} .*unavailable since .*HTTP 503")

    with Operator(deployment, "A destination is unavailable") as operator:
        operator.run("migrate")
        with deployment.running_relay() as metrics:
            until(lambda: outage.search(operator.run("status")))
            for alert in ["PosthasteDestinationUnavailable", "PosthasteTargetsFailing", "PosthasteSettlesRefused"]:
                assert outage.search(deployment.run_alert(alert))
            series = re.findall(r"^posthaste_destination_outage_seconds{(.*)}", metrics(), re.M)
            assert deployment.labels in [dict(re.findall(r'(\w+)="(.*?)"', labels)) for labels in series]

        def paused_outboxes():
            query = f"SELECT 1 FROM {{}}_destination WHERE name = '{deployment.destination}' AND paused_at IS NOT NULL"
            return [name for name, table in deployment.tables.items() if deployment.db.sql(query.format(table))]

        operator.run("pause NAME")
        assert paused_outboxes() == [deployment.outbox]
        operator.run("resume NAME")
        assert paused_outboxes() == []
        assert re.search(r"\d+ messages?", operator.run("retry --state failed"))

        operator.run("pause NAME")
        with Operator(deployment, "Lag is growing") as colleague:
            assert "paused for" in colleague.run("status")
            colleague.run("resume .*")
        assert paused_outboxes() == []

        operator.run("pause NAME")
        with Operator(deployment, "A destination is paused") as colleague:
            colleague.run("resume .*")
        assert paused_outboxes() == []

        operator.unselect_outbox()
        operator.run("pause .* --all-outboxes")
        assert paused_outboxes() == list(deployment.tables)
        deployment.run_alert("PosthasteDestinationPaused")
        assert paused_outboxes() == list(deployment.tables)[:-1]
        operator.run("resume .* --all-outboxes")
        assert paused_outboxes() == []


@setups("plain", "named-fan-out")
def test_a_backlog_is_diagnosed_and_an_unrouted_message_dropped(deployment):
    if not deployment.fan_out:
        deployment.destinations = ["shop"]
        deployment.configure(deployment.destinations)
    unrouted = deployment.enqueue("invoice.sent")
    deployment.enqueue("order.paid")

    assert "no relay" in deployment.run_alert("PosthasteNoRelay")
    with Operator(deployment, "Runbook") as operator:
        for command in ["status", "explain", "doctor"]:
            assert "no relay" in operator.run(command)
    with Operator(deployment, "No relay is ready") as operator:
        assert "[destinations.shop]" in operator.run("config .*")
        assert "privileges" in operator.run("doctor")
    with Operator(deployment, "The lag is unknown") as operator:
        assert re.search(r"ready +2 ", operator.run("status --exact"))
        assert json.loads(operator.run("status .* --json"))["lag_seconds"] > 0

    with Operator(deployment, "Messages have no route") as operator:
        assert unrouted in operator.run("list .*")
        assert "no route" in operator.run("explain .*", unrouted)
        operator.run("cancel .*", unrouted)
        assert deployment.drain() == deployment.in_the_alerts_outbox("order.paid")


@setups("fan-out", "named-fan-out")
def test_stranded_messages_are_listed_and_dropped(deployment):
    stranded = deployment.enqueue("order.paid")
    deployment.drain(*RETRY_IN_AN_HOUR, status=500)
    deployment.configure(["shop"])

    with Operator(deployment, "Messages are stranded in a branch") as operator:
        assert stranded in operator.run("list .*")
        operator.run("cancel .*")
        operator.run("discard .*")

    copies = [json.loads(line) for line in deployment.cli("list", "--json").splitlines()]
    assert [copy["destination"] for copy in copies if copy["id"] == stranded] == ["shop"]
    assert [copy["state"] for copy in copies] == ["waiting"] * (2 * len(deployment.tables) - 1)


@setups("pattern-fan-out")
def test_all_tables_recover_from_a_failover(deployment):
    db = deployment.db
    deployment.enqueue("order.created")
    deployment.enqueue("order.paid")
    deployment.drain()
    deployment.enqueue("order.shipped")
    tables = list(deployment.tables.values())
    tables += [f"{table}_to_{name}__branch" for table in tables for name in deployment.destinations]

    with Operator(deployment, "Database errors or failover") as operator:
        operator.unselect_outbox()
        db.sql(*(f"SELECT setval(pg_get_serial_sequence('{table}', 'seq'), 1)" for table in tables))
        db.sql(*(f"DELETE FROM {table}_lane" for table in tables))

        findings = json.loads(operator.run("doctor.*", code=1))["findings"]
        fixes = "\n".join(finding["fix"] or "" for finding in findings)
        for statement in re.findall(r"`(DO .*?)`", fixes):
            db.sql(statement)
        operator.run("migrate")

    assert "0 errors" in deployment.run_alert("PosthasteDatabaseFailures")
    places = product(deployment.tables, deployment.destinations)
    assert deployment.drain() == {place: ["order.shipped"] for place in places}


@pytest.mark.parametrize("db", ["sqlite"], indirect=True)
def test_doctor_suggests_a_relay_that_follows_the_routes(db, tmp_path):
    config = tmp_path / "routes.toml"
    config.write_text("destinations = { shop.to = 'null', audit.to = 'null' }\n[[routes]]\nto = ['shop', 'audit']\n")
    db.migrate("--config", config)

    assert f"`posthaste relay --config {config} --table {db.table}`" in db.cli("doctor", POSTHASTE_CONFIG=str(config)).stdout
    assert f"`posthaste relay --config {config} --table {db.table}`" in db.cli("doctor", "--config", config).stdout
    # Without the file, a relay without --to would print the messages instead of delivering them.
    assert f"`posthaste relay --to DESTINATION --table {db.table}`" in db.cli("doctor", "--to", "null").stdout

    config.write_text("relay.to = 'null'")
    assert f"`posthaste relay --config {config} --table {db.table}`" in db.cli("doctor", "--config", config).stdout
    assert f"`posthaste relay --to DESTINATION --config {config} " in db.cli("doctor", "--config", config, "--to", "stdout").stdout
