"""Runs the commands and the dashboard with the documented grants of the operator and the viewer."""

import json
import os
import re
import subprocess
import time
from contextlib import contextmanager
from http.client import HTTPConnection

import pytest
from conftest import ROOT, SERVERS, on
from sqlalchemy.exc import DBAPIError


def role(db, *names):
    docs = (ROOT / f"docs/{db.dialect}.md").read_text("utf-8")
    grants = re.findall(rf"^(GRANT .*) TO (?:{'|'.join(names)});", docs, re.MULTILINE)
    schema = "public" if db.dialect == "postgres" else db.url.database
    return db.user(*(re.sub(r"\bapp\b", schema, grant) for grant in grants))


def enqueue(db, *options):
    return db.cli("enqueue", "--event-type", "e", "--payload", "[4711]", "--aggregate", "order/7", *options).stdout.strip()


@pytest.fixture
def delayed(db):
    """The id of a delayed message, behind a processed one."""
    db.migrate()
    enqueue(db, "--idempotency-key", "k")
    db.drain()
    return enqueue(db, "--delay", "1h")


def states(db):
    return sorted(json.loads(line)["state"] for line in db.cli("list", "--json").stdout.splitlines())


def is_paused(db):
    return db.sql("SELECT 1 FROM outbox_destination WHERE paused_at IS NOT NULL") != []


@contextmanager
def dashboard(user):
    """Yields a function that sends a request, and returns the status and the page."""
    options = ["--no-password", "--listen=0", "--refresh=100ms", "--time-limit=2m"]
    command = [os.environ["POSTHASTE_TEST_BINARY"], "ui", *options]
    env = os.environ | {"POSTHASTE_DATABASE_URL": user.plain_url}
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, encoding="utf-8") as process:

        def request(method, path):
            connection = HTTPConnection(address, timeout=120)
            connection.request(method, path, headers={"Sec-Fetch-Site": "same-origin"})
            with connection.getresponse() as response:
                return response.status, response.read().decode()

        try:
            address = process.stdout.readline().split("/")[2]
            yield request
        finally:
            process.terminate()


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def assert_can_inspect(user, message_id):
    status = user.cli("status", "--json")
    assert (json.loads(status.stdout)["waiting"], status.stderr) == (1, "")
    assert states(user) == ["processed", "waiting"]
    assert user.cli("list", "--idempotency-key", "k", "--json").stdout.count("\n") == 1
    assert "4711" in user.cli("show", message_id).stdout
    assert message_id in user.cli("explain", message_id).stdout
    findings = json.loads(user.cli("doctor", "--json").stdout)["findings"]
    assert [it["severity"] for it in findings if it["check"] == "privileges"] == ["info"]
    assert [it for it in findings if it["severity"] == "warning" and re.search("denied|GRANT", str(it))] == []
    with dashboard(user) as request:
        until(lambda: "Backlog" in request("GET", "/")[1])
        for path in ["/", "/messages", f"/messages/{message_id}", "/timeline?aggregate=order/7", "/dead", "/relays"]:
            code, page = request("GET", path)
            assert code == 200 and "Cannot read the database" not in page and "denied" not in page, path


def steps(message_id):
    """Each repair, its message or state, and the states that it leaves."""
    return [
        ("retry", "id", message_id, ["processed", "ready"]),
        ("cancel", "id", message_id, ["dead", "processed"]),
        ("redrive", "id", message_id, ["processed", "ready"]),
        ("cancel", "id", message_id, ["dead", "processed"]),
        ("discard", "id", message_id, ["processed"]),
        ("replay", "state", "processed", ["ready"]),
    ]


@on(*SERVERS)
def test_an_operator_can_use_the_commands(db, delayed):
    operator = role(db, "viewer", "operator")
    assert_can_inspect(operator, delayed)
    for verb, by, value, expected in steps(delayed):
        operator.cli(verb, *([value] if by == "id" else ["--state", value]))
        assert states(db) == expected, verb
    for verb in ["pause", "resume"]:
        operator.cli(verb, "default")
        assert is_paused(db) == (verb == "pause")
    for selection in [["--older-than", "1ms"], ["--aggregate", "order/7"]]:
        enqueue(db)
        db.drain()
        operator.cli("cancel", enqueue(db))
        operator.cli("purge", "--include-dead", *selection)
        assert states(db) == []
    for statement in ["INSERT INTO outbox (event_type, payload) VALUES ('e', '1')", "UPDATE outbox SET payload = '1'"]:
        with pytest.raises(DBAPIError, match="denied"):
            operator.sql(statement)


@on(*SERVERS)
def test_an_operator_can_use_the_dashboard(db, delayed):
    with dashboard(role(db, "viewer", "operator")) as request:
        for verb, by, value, expected in steps(delayed):
            assert request("GET", f"/actions/{verb}?{by}={value}")[0] == 200
            assert request("POST", f"/actions/{verb}?{by}={value}&confirmed=1")[0] == 303
            until(lambda expected=expected: states(db) == expected)
        for verb in ["pause", "resume"]:
            assert request("POST", f"/actions/{verb}?destination=default")[0] == 303
            until(lambda verb=verb: is_paused(db) == (verb == "pause"))
        assert "denied" not in request("GET", "/activity")[1]


@on(*SERVERS)
def test_a_viewer_can_inspect_and_change_nothing(db, delayed):
    viewer = role(db, "viewer")
    assert_can_inspect(viewer, delayed)
    for command in [["cancel", delayed], ["pause", "default"], ["purge", "--older-than", "1ms"]]:
        assert "denied" in viewer.cli(*command, code=1).stderr
    assert (states(db), is_paused(db)) == (["processed", "waiting"], False)
