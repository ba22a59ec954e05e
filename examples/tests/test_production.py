"""Runs the commands of docs/production.md in one shell, on a server that checks passwords."""

import json
import os
import queue
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from conftest import ROOT, run
from standardwebhooks.webhooks import Webhook

PAGE = (ROOT / "docs/production.md").read_text("utf-8")
TIMEOUT_SECONDS = 120


@pytest.fixture
def reserve_port():
    """A socket that is bound but not listening keeps the kernel from assigning its port. A server can still use it."""
    with ExitStack() as sockets:

        def reserve():
            holder = sockets.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("127.0.0.1", 0))
            return str(holder.getsockname()[1])

        yield reserve


@pytest.fixture
def administrator(reserve_port):
    """The variables of an administrator who is no superuser, as on a managed database. Roles are global, so the server is new."""
    port = reserve_port()
    with tempfile.TemporaryDirectory() as directory:
        run(ROOT / "ci/postgres-server", "make", directory, port)
        try:
            Path(directory, "data/pg_hba.conf").write_text("host all all 127.0.0.1/32 scram-sha-256\n")
            statements = [
                "CREATE ROLE dba LOGIN CREATEROLE CREATEDB PASSWORD 'test'",
                "CREATE DATABASE shop OWNER dba",
                "SELECT pg_reload_conf()",
            ]
            run("psql", "-X", f"postgres://postgres@127.0.0.1:{port}/postgres", *(f"--command={sql}" for sql in statements))
            yield {"PGHOST": "127.0.0.1", "PGPORT": port, "PGDATABASE": "shop", "PGUSER": "dba", "PGPASSWORD": "test"}
        finally:
            run(ROOT / "ci/postgres-server", "halt", directory, "immediate")


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.server.requests.put((body, dict(self.headers)))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def receiver():
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.requests = queue.Queue()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.fixture
def shell(administrator, receiver, tmp_path):
    """Runs commands in a shell that keeps its variables and jobs, and returns their output. A failed command fails the test."""
    programs = [os.environ["POSTHASTE_TEST_BINARY"], run(ROOT / "ci/alerts", "--install").stdout.strip()]
    variables = {
        "PATH": os.pathsep.join([*(str(Path(program).parent) for program in programs), os.environ["PATH"]]),
        "HOME": str(tmp_path),
        # The quickstart leaves this variable set.
        "POSTHASTE_DATABASE_URL": "postgres://dba@{PGHOST}:{PGPORT}/shop".format(**administrator),
        "CHECKOUT": str(ROOT),
        "WEBHOOK_URL": f"http://127.0.0.1:{receiver.server_port}/events",
    }
    command = ["bash", "-euo", "pipefail"]
    bash = subprocess.Popen(command, cwd=tmp_path, env=administrator | variables, stdin=subprocess.PIPE, text=True, process_group=0)

    def execute(commands):
        done = tmp_path / "done"
        done.unlink(missing_ok=True)
        print(f"{{\n{commands}\n}} </dev/null >output 2>&1; : >done", file=bash.stdin, flush=True)
        wait_until(lambda: done.exists() or bash.poll() is not None)
        output = (tmp_path / "output").read_text("utf-8")
        assert done.exists(), f"{commands}\n{output}"
        return output

    with bash:
        yield execute
        with suppress(ProcessLookupError):
            os.killpg(bash.pid, signal.SIGKILL)


def test_the_walkthrough(shell, receiver, reserve_port, tmp_path):
    page = PAGE.replace("9186", reserve_port()).replace("9188", reserve_port())
    settings, *blocks = re.findall(r"^```sh\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    [enqueue] = [block for block in blocks if "outbox_enqueue" in block]
    # The fixtures replace the first block, which has the reader's own values.
    assert re.findall(r"(\w+)=", settings) == ["PGHOST", "PGPORT", "PGDATABASE", "PGUSER", "WEBHOOK_URL", "CHECKOUT"]

    def run_through(text):
        """Runs the blocks up to the next one that contains `text`, and returns the output of that one."""
        while text not in blocks[0]:
            shell(blocks.pop(0))
        return shell(blocks.pop(0))

    def sql(statement, database="shop"):
        return shell(f'psql -XAt -d {database} -c "{statement}"').split()

    def assert_delivered(output):
        headers = {}
        while headers.get("webhook-id", "no request yet") not in output:
            body, headers = receiver.requests.get(timeout=TIMEOUT_SECONDS)
        assert Webhook(secret).verify(body, headers) == {"id": 7}

    # The quickstart leaves an outbox in the default schema.
    shell("posthaste migrate")
    assert sql("SELECT count(*) FROM public.outbox") == ["0"]
    [uninstall] = re.findall(r"`(psql [^`]*uninstall[^`]*)`", page)
    shell(uninstall)
    assert sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == []

    checked = run_through("config check")
    secret = (tmp_path / "secrets/webhook").read_text().strip()
    assert secret not in checked
    assert {path.stat().st_mode & 0o777 for path in (tmp_path / "secrets").iterdir()} == {0o600}

    assert "warning" not in run_through("grants.sql").lower()
    assert {"outbox_by_aggregate", "outbox_by_time"} <= set(sql("SELECT indexname FROM pg_indexes"))
    assert sql("SELECT has_column_privilege('outbox_producer', 'events.outbox', 'payload', 'SELECT')") == ["f"]
    assert sql("SELECT has_table_privilege('outbox_operator', 'events.outbox', 'INSERT')") == ["f"]

    run_through("posthaste doctor")
    assert sql("SELECT count(*) >= 2 FROM pg_stat_activity WHERE usename = 'outbox_relay'") == ["t"]
    findings = json.loads(shell("posthaste doctor --json"))["findings"]
    assert {finding["check"]: finding["severity"] for finding in findings}["privileges"] == "ok"

    assert_delivered(run_through("outbox_enqueue"))
    inspected = run_through("posthaste list")
    assert "relay-1" in inspected and "relay-2" in inspected and "order.created" in inspected

    assert re.search(r"SUCCESS: [1-9]\d* rules found", run_through("promtool"))
    for alert in re.findall(r"`(Posthaste\w+)`", page):
        assert f"alert: {alert}\n" in (tmp_path / "alerts.yaml").read_text("utf-8")
    for target in re.findall(r"127\.0\.0\.1:\d+", (tmp_path / "prometheus.yaml").read_text()):
        assert "\nposthaste_build_info{" in shell(f"curl --fail --silent http://{target}/metrics")

    run_through("pg_restore")
    assert sql("SELECT event_type FROM events.outbox", "shop_restored") == ["order.created"]

    run_through('kill "$relay_1"')
    assert_delivered(shell(enqueue))
    run_through('kill "$relay_2"')
    assert blocks == []

    # A drain applies the configured retention at once, with the relay's privileges.
    for days in [13, 15]:
        then = f"now() - interval '{days} days'"
        sql(f"INSERT INTO events.outbox (event_type, status, created_at, processed_at) VALUES ('age.{days}', 1, {then}, {then})")
    shell("posthaste relay --drain")
    assert sql("SELECT event_type FROM events.outbox WHERE event_type LIKE 'age.%'") == ["age.13"]
