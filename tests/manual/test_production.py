"""Runs the commands of docs/quickstart.md and docs/production.md in one shell, on a server that checks passwords."""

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
from conftest import ROOT, on, run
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
        run(ROOT / "ci/servers/postgres", "make", directory, port)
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
            run(ROOT / "ci/servers/postgres", "halt", directory, "immediate")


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
def shell(receiver, tmp_path):
    """Runs commands in a shell that keeps its variables and jobs, and returns their output. A failed command fails the test."""
    programs = [os.environ["POSTHASTE_TEST_BINARY"], run(ROOT / "ci/lints/alerts", "--install").stdout.strip()]
    variables = {
        "PATH": os.pathsep.join([*(str(Path(program).parent) for program in programs), os.environ["PATH"]]),
        "HOME": str(tmp_path),
        "CHECKOUT": str(ROOT),
        "WEBHOOK_URL": f"http://127.0.0.1:{receiver.server_port}/events",
    }
    command = ["bash", "-euo", "pipefail"]
    bash = subprocess.Popen(command, cwd=tmp_path, env=variables, stdin=subprocess.PIPE, text=True, process_group=0)

    def execute(commands):
        done = tmp_path / "done"
        done.unlink(missing_ok=True)
        print(f"{{\n{commands}\n}} </dev/null >~/output 2>&1; : >~/done", file=bash.stdin, flush=True)
        wait_until(lambda: done.exists() or bash.poll() is not None)
        output = (tmp_path / "output").read_text("utf-8")
        assert done.exists(), f"{commands}\n{output}"
        return output

    with bash:
        yield execute
        with suppress(ProcessLookupError):
            os.killpg(bash.pid, signal.SIGKILL)


def shell_blocks(page):
    return re.findall(r"^```sh\n(.*?)^```", page, re.DOTALL | re.MULTILINE)


class Walkthrough:
    """The blocks of the page for one database. The methods run them in order."""

    def __init__(self, shell, receiver, page):
        self.shell = shell
        self.receiver = receiver
        self.page = page

    def begin(self, database, variables):
        blocks = [block for block in shell_blocks(self.page) if not block.startswith("# ") or block.startswith(f"# {database}")]
        new_directory, common, own, *self.blocks = blocks
        # The test replaces the two blocks that have the reader's own values.
        assert set(re.findall(r"(\w+)=", common + own)) == {"WEBHOOK_URL", "CHECKOUT", *variables} - {"PGPASSWORD"}
        self.shell("export " + " ".join(f"{name}={value}" for name, value in variables.items()))
        self.directory = Path(self.shell(f"{new_directory}pwd").strip())
        [self.enqueue] = [block for block in blocks if "outbox_enqueue" in block]

    def run_through(self, text):
        """Runs the blocks up to the next one that contains `text`, and returns the output of that one."""
        while text not in self.blocks[0]:
            self.shell(self.blocks.pop(0))
        return self.shell(self.blocks.pop(0))

    def assert_delivered(self, output):
        headers = {}
        while headers.get("webhook-id", "no request yet") not in output:
            body, headers = self.receiver.requests.get(timeout=TIMEOUT_SECONDS)
        assert Webhook(self.secret).verify(body, headers) == {"id": 7}

    def install(self):
        checked = self.run_through("config check")
        self.secret = (self.directory / "posthaste-secrets/webhook-secret").read_text().strip()
        assert self.secret not in checked
        assert {path.stat().st_mode & 0o777 for path in self.directory.glob("*secrets/*")} == {0o600}
        assert "warning" not in self.run_through("grants.sql").lower()

    def deliver(self):
        self.run_through("posthaste doctor")
        findings = json.loads(self.shell("posthaste doctor --json"))["findings"]
        severities = {finding["check"]: finding["severity"] for finding in findings}
        assert severities["privileges"] == "ok"
        assert {severities.get(check, "ok") for check in ["retries", "payload", "search_indexes"]} == {"ok"}

        self.assert_delivered(self.run_through("outbox_enqueue"))
        inspected = self.run_through("posthaste list")
        assert "relay-1" in inspected and "relay-2" in inspected and "order.created" in inspected

    def set_up_alerts(self):
        assert re.search(r"SUCCESS: [1-9]\d* rules found", self.run_through("promtool"))
        for alert in re.findall(r"`(Posthaste\w+)`", self.page):
            assert f"alert: {alert}\n" in (self.directory / "alerts.yaml").read_text("utf-8")
        for target in re.findall(r"127\.0\.0\.1:\d+", (self.directory / "prometheus.yaml").read_text()):
            assert "\nposthaste_build_info{" in self.shell(f"curl --fail --silent http://{target}/metrics")

    def hand_over(self):
        self.run_through('kill "$relay_1"')
        self.assert_delivered(self.shell(self.enqueue))
        self.run_through('kill "$relay_2"')
        assert self.blocks == []

    def drain_as_a_service(self, options=""):
        """Runs the command line for systemd, under which the secrets are not where the file says."""
        enqueued = self.shell(self.enqueue)
        self.shell("mkdir run; mv secrets/relay-url run/database-url; mv posthaste-secrets/webhook-secret run")
        [command] = re.findall(r"ExecStart=/usr/bin/(.*?)\n```", self.page, re.DOTALL)
        self.shell(f"CREDENTIALS_DIRECTORY=run; {command.replace('/etc/posthaste/', '')} --drain {options}")
        self.assert_delivered(enqueued)


@pytest.fixture
def walkthrough(shell, receiver, reserve_port):
    ports = {"9186": reserve_port(), "9188": reserve_port()}
    return Walkthrough(shell, receiver, re.sub("|".join(ports), lambda port: ports[port[0]], PAGE))


def follow_the_quickstart(shell, receiver, url):
    page = (ROOT / "docs/quickstart.md").read_text("utf-8")
    page = page.replace("http://127.0.0.1:8080/events", "$WEBHOOK_URL").replace("postgres://app@localhost/shop", url)
    setup, relay, *steps = shell_blocks(page)
    shell(setup)
    for step in steps:
        shell(f"{step}{relay.strip()} --drain")

    received = [receiver.requests.get(timeout=TIMEOUT_SECONDS)[1]["x-outbox-event-type"] for _ in range(3)]
    assert received == ["order.created", "order.reminder", "order.shipped"]


def test_the_walkthrough_on_postgres(administrator, walkthrough, shell, receiver):
    def sql(statement, database="shop"):
        return shell(f'psql -XAt -d {database} -c "{statement}"').split()

    follow_the_quickstart(shell, receiver, "postgres://dba:test@{PGHOST}:{PGPORT}/shop".format(**administrator))
    walkthrough.begin("PostgreSQL", administrator)
    [uninstall] = re.findall(r"`(psql [^`]*uninstall[^`]*)`", PAGE)
    shell(uninstall)
    assert sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == []

    walkthrough.install()
    assert {"outbox_by_aggregate", "outbox_by_time"} <= set(sql("SELECT indexname FROM pg_indexes"))
    assert sql("SELECT has_column_privilege('outbox_producer', 'public.outbox', 'payload', 'SELECT')") == ["f"]
    assert sql("SELECT has_table_privilege('outbox_operator', 'public.outbox', 'INSERT')") == ["f"]

    walkthrough.deliver()
    assert sql("SELECT count(*) >= 2 FROM pg_stat_activity WHERE usename = 'outbox_relay'") == ["t"]
    walkthrough.set_up_alerts()

    # Step 7 refers to the commands of backup.md. Here they run without a superuser.
    shell("createdb shop_restored; SOURCE_URL=shop TARGET_URL=shop_restored")
    sql("GRANT CREATE ON SCHEMA public TO outbox_migrator", "shop_restored")
    for block in shell_blocks((ROOT / "docs/backup.md").read_text("utf-8")):
        if block.startswith(("pg_dump", "pg_restore")):
            shell(block)
    shell('posthaste status --database-url "postgres://$PGUSER@$PGHOST:$PGPORT/shop_restored"')
    assert sql("SELECT event_type FROM outbox", "shop_restored") == ["order.created"]
    walkthrough.hand_over()

    # A drain applies the retention at once, with the relay's privileges.
    for days in [13, 15]:
        then = f"now() - interval '{days} days'"
        sql(f"INSERT INTO outbox (event_type, status, created_at, processed_at) VALUES ('age.{days}', 1, {then}, {then})")
    walkthrough.drain_as_a_service("--retain 14d")
    assert sql("SELECT event_type FROM outbox WHERE event_type LIKE 'age.%'") == ["age.13"]


@pytest.fixture
def role_prefix(db):
    """Users are global, so those on a shared server need names of their own."""
    prefix = f"u{db.url.database[-12:]}"
    yield prefix
    db.sql(f"DROP USER IF EXISTS {prefix}_migrator, {prefix}_relay, {prefix}_operator", f"DROP ROLE IF EXISTS {prefix}_producer")


@on("mysql", "mariadb")
def test_the_walkthrough_on_mysql(db, role_prefix, walkthrough, tmp_path):
    (tmp_path / ".my.cnf").write_text(f"[client]\nuser={db.url.username}\npassword='{db.url.password or ''}'\n")
    walkthrough.page = re.sub(r"outbox(?=_(\$role|migrator|producer|relay|operator))", role_prefix, walkthrough.page)
    walkthrough.begin("MySQL", {"MYSQL_HOST": db.url.host, "MYSQL_TCP_PORT": db.url.port, "MYSQL_DATABASE": db.url.database})

    walkthrough.install()
    walkthrough.deliver()
    walkthrough.set_up_alerts()
    walkthrough.hand_over()
    walkthrough.drain_as_a_service()
