"""Databases on the servers that ./test starts, the real relay, and the shared cases."""

import base64
import json
import os
import subprocess
import tempfile
import threading
import uuid
from contextlib import contextmanager
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from sqlalchemy import NullPool, create_engine, inspect, make_url

ROOT = Path(__file__).parents[3]
# The directory with the README, the manual and the examples whose programs are tested.
PROGRAMS = Path(os.environ.get("POSTHASTE_TEST_PROGRAMS", ROOT))
SERVERS = ["postgres", "mysql", "mariadb"]
DEFAULT_ADDITIONS = "aggregate-index,idempotency-key-index,time-index,history"
KINDS = [*SERVERS, "sqlite"]
SECRET = "whsec_" + base64.b64encode(bytes(range(32))).decode()
RUNS_REPEATS = os.environ.get("POSTHASTE_TEST_REPEATS") == "1"


def repeats(*cases):
    """Marks cases that reach no further code of the client. They are left out by default."""
    return cases if RUNS_REPEATS else ()


def on(*kinds):
    return pytest.mark.parametrize("db", kinds, indirect=True)


def run(*command, cwd=None, **env):
    result = subprocess.run(command, cwd=cwd, env=os.environ | env, capture_output=True, encoding="utf-8", timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


class Database:
    def __init__(self, kind, url):
        self.kind = kind
        self.url = url
        self.dialect = {"postgres": "postgresql", "mariadb": "mysql"}.get(kind, kind)
        self.plain_url = f"sqlite:{url.database}" if kind == "sqlite" else url.render_as_string(hide_password=False)
        self.engine = create_engine(self.url_for(), poolclass=NullPool)

    def url_for(self, driver=None):
        driver = driver or {"postgresql": "psycopg", "mysql": "pymysql", "sqlite": "pysqlite"}[self.dialect]
        return self.url.set(drivername=f"{self.dialect}+{driver}").render_as_string(hide_password=False)

    def sql(self, *statements):
        """Commits statements on another connection, and returns the rows of the last."""
        with self.engine.connect().execution_options(isolation_level="AUTOCOMMIT", no_parameters=True) as connection:
            for statement in statements:
                result = connection.exec_driver_sql(statement)
            return result.all() if result.returns_rows else None

    def count(self, table):
        return self.sql(f"SELECT count(*) FROM {table}")[0][0]

    def tables(self, schema=None):
        return set(inspect(self.engine).get_table_names(schema))

    def cli(self, *arguments, **env):
        url = self.plain_url if self.kind == "sqlite" else f"{self.plain_url}?connect_timeout=120"
        return run(os.environ["POSTHASTE_TEST_BINARY"], *arguments, POSTHASTE_DATABASE_URL=url, **env)

    def migrate(self, *arguments):
        return self.cli("migrate", *arguments)

    def assert_complete(self, name="outbox"):
        additions = DEFAULT_ADDITIONS if self.kind == "sqlite" else f"{DEFAULT_ADDITIONS},enqueue-function"
        assert self.cli("migrate", "--table", name, "--check", "--add", additions) == "up to date\n"

    def drain(self, to, *arguments, **env):
        patience = ["--max-in-flight=1", "--lease=5m", "--publish-timeout=2m"]
        return self.cli("relay", "--drain", "--strict", "--to", to, *patience, *arguments, **env)

    def webhooks(self, *arguments, secret=SECRET):
        """Drains the outbox, and returns the body and headers of each request."""
        with HTTPServer(("127.0.0.1", 0), Recorder) as server:
            server.requests = []
            threading.Thread(target=server.serve_forever, args=[0.01]).start()
            try:
                self.drain(f"http://127.0.0.1:{server.server_port}", *arguments, POSTHASTE_DESTINATION_SECRET=secret)
            finally:
                server.shutdown()
        return server.requests


class ReadingProxy:
    """Stands for what a function returns. Unlike Werkzeug's `LocalProxy`, it does not forward assignments."""

    def __init__(self, current):
        self._current = current

    def __getattr__(self, name):
        return getattr(self._current(), name)

    @property
    def __class__(self):
        return self._current().__class__


class Recorder(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.requests.append((self.rfile.read(int(self.headers["content-length"])), self.headers))
        self.send_response_only(204)
        self.end_headers()


@contextmanager
def new_database(kind):
    if kind == "sqlite":
        with tempfile.TemporaryDirectory() as directory:
            yield Database(kind, make_url(f"sqlite:///{directory}/shop.db"))
        return

    server = Database(kind, make_url(os.environ[f"POSTHASTE_TEST_{kind.upper()}"]))
    name = f"client{uuid.uuid4().hex[:16]}"
    is_postgres = kind == "postgres"
    server.sql(f"CREATE DATABASE {name} " + ("TEMPLATE template0 ENCODING UTF8" if is_postgres else "CHARSET utf8mb4"))
    yield Database(kind, server.url.set(database=name))
    server.sql(f"DROP DATABASE {name}" + (" WITH (FORCE)" if is_postgres else ""), f"DROP USER IF EXISTS {name}")


def expand(value):
    if "$repeat" in value:
        unit, count = value["$repeat"]
        return unit * count
    return int(value["$integer"]) if "$integer" in value else value


CASES = json.loads((ROOT / "clients/cases.json").read_text("utf-8"), object_hook=expand)


def arguments_of(case):
    arguments = {}
    for name, value in case["message"].items():
        if name in ("json", "text"):
            arguments["payload"] = value
        elif name == "hex":
            arguments["payload"] = bytes.fromhex(value)
        elif name == "delay_ms":
            arguments["delay"] = timedelta(milliseconds=value)
        else:
            arguments[name] = value
    return arguments


def assert_matches(event, case):
    message = case["message"]
    received = case["received"]
    payload = received["text"].encode() if "text" in received else None
    aggregate = tuple(map(str, message.get("aggregate", ["", ""])))
    expected = {
        "event_type": message["event_type"],
        "aggregate": aggregate if aggregate[1] else None,
        "headers": message.get("headers", {}),
        "payload": bytes.fromhex(received["hex"]) if "hex" in received else payload,
        "content_type": received.get("content_type"),
    }
    assert [name for name in expected if getattr(event, name) != expected[name]] == [], case["name"]


def assert_delivered(events, ids):
    """Checks that the events are the accepted cases, which were enqueued with these ids."""
    by_id = {event.id: event for event in events}
    assert len(by_id) == len(ids)
    for case, message_id in zip(CASES["accepted"], ids, strict=True):
        assert_matches(by_id[case["message"].get("idempotency_key", message_id)], case)
