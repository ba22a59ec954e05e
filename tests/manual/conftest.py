"""Gives each test its own database on the servers that ./test starts."""

import base64
import json
import os
import subprocess
import time
import uuid
import warnings
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

import pytest
from sqlalchemy import NullPool, create_engine, make_url, text
from sqlalchemy.exc import OperationalError

ROOT = Path(__file__).parents[2]
# The directory with the README, the manual and the examples whose programs are tested.
PROGRAMS = Path(os.environ.get("POSTHASTE_TEST_PROGRAMS", ROOT))
SERVERS = ["postgres", "mysql", "mariadb"]
DRIVERS = {"postgres": "postgresql+psycopg", "mysql": "mysql+pymysql", "sqlite": "sqlite"}
TEXTS = ["C:\\new\\\\", "it's \"quoted\"", "café 日本 🦀", "\\x41", "\\u00e9 \\101", "a\r\n\tb ", "%s :name $1 ?"]


def on(*kinds):
    return pytest.mark.parametrize("db", kinds, indirect=True)


def run(*command, code=0, **env):
    result = subprocess.run(command, env=os.environ | env, capture_output=True, encoding="utf-8", timeout=300)
    assert result.returncode == code, result.stdout + result.stderr
    return result


def payload_of(message):
    if "payload_base64" in message:
        return base64.b64decode(message["payload_base64"])
    return message["payload"].encode() if "payload" in message else None


class Database:
    def __init__(self, kind, url):
        self.kind, self.url, self.table = kind, url, "outbox"
        self.dialect = "mysql" if kind == "mariadb" else kind
        self.plain_url = f"sqlite:{url.database}" if kind == "sqlite" else url.render_as_string(hide_password=False)
        self.driver_url = url.set(drivername=DRIVERS[self.dialect]).render_as_string(hide_password=False)
        # A delay must not depend on the session's time zone.
        zone = {"postgres": {"options": "-c timezone=America/Lima"}, "mysql": {"init_command": "SET time_zone = '-05:00'"}}
        self.engine = create_engine(self.driver_url, poolclass=NullPool, connect_args=zone.get(self.dialect, {}))

    def autocommit(self):
        return self.engine.connect().execution_options(isolation_level="AUTOCOMMIT", no_parameters=True)

    def sql(self, *statements):
        """Runs statements on one connection, and returns the rows of the last."""
        with self.autocommit() as connection:
            for statement in statements:
                result = connection.exec_driver_sql(statement)
                rows = result.all() if result.returns_rows else None
            return rows

    def cli(self, *arguments, code=0, **env):
        binary = os.environ["POSTHASTE_TEST_BINARY"]
        server_url = self.url.update_query_dict({"connect_timeout": "120"}).render_as_string(hide_password=False)
        url = self.plain_url if self.kind == "sqlite" else server_url
        return run(binary, *arguments, code=code, POSTHASTE_DATABASE_URL=url, POSTHASTE_TABLE=self.table, **env)

    def migrate(self, *arguments):
        return self.cli("migrate", *arguments)

    def relay(self, to, **env):
        return self.cli("relay", "--to", to, "--drain", "--max-in-flight", "1", "--lease", "5m", "--publish-timeout", "2m", **env)

    def drain(self):
        """Returns the published messages by id, in order of first delivery."""
        return {message["id"]: message for message in map(json.loads, self.relay("stdout").stdout.splitlines())}

    def enqueue(self, connection, routine="outbox_enqueue", **given):
        given = {"event_type": "e"} | given
        if self.dialect == "postgres":
            call = f"SELECT {routine}({', '.join(f'{name} => :{name}' for name in given)})"
        else:
            names = "event_type payload aggregate_type aggregate_id headers content_type idempotency_key delay".split()
            call = f"CALL {routine}({', '.join(f':{name}' if name in given else 'NULL' for name in names)})"
        message_id = connection.scalar(text(call), given)
        return message_id and str(message_id)

    @contextmanager
    def delaying_by_an_hour(self, count):
        """Checks that the block enqueues this many messages that are due an hour later."""
        began = time.time()
        yield
        waiting = [json.loads(line) for line in self.cli("list", "--state", "waiting", "--json").stdout.splitlines()]
        assert len(waiting) == count
        for message in waiting:
            assert began - 60 < datetime.fromisoformat(message["next_attempt_at"]).timestamp() - 3600 < time.time() + 60

    def user(self, *grants):
        """The same database, for a new user. Each grant is a statement without its TO clause."""
        name = self.url.database
        password = "PASSWORD" if self.dialect == "postgres" else "IDENTIFIED BY"
        self.sql(f"CREATE USER {name} {password} 'test'", *(f"{grant} TO {name}" for grant in grants))
        return Database(self.kind, self.url.set(username=name, password="test"))


@pytest.fixture
def db(request, tmp_path):
    kind = request.param
    if kind == "sqlite":
        yield Database(kind, make_url(f"sqlite:///{tmp_path}/outbox.db"))
        return
    server = Database(kind, make_url(os.environ[f"POSTHASTE_TEST_{kind.upper()}"]))
    name = f"producers_{uuid.uuid4().hex[:16]}"
    create, drop = ("TEMPLATE template0 ENCODING 'UTF8'", "WITH (FORCE)") if kind == "postgres" else ("CHARSET utf8mb4", "")
    server.sql(f"CREATE DATABASE {name} {create}")
    yield Database(kind, server.url.set(database=name))
    try:
        server.sql(f"DROP DATABASE {name} {drop}", f"DROP USER IF EXISTS {name}")
    except OperationalError as error:
        # PostgreSQL waits only five seconds for other sessions to exit.
        warnings.warn(f"{name} was not dropped: {error}", stacklevel=1)
