"""Installing, and the names of an outbox's tables."""

import os
import sqlite3
from contextlib import closing

import pymysql
import pytest
from sqlalchemy import create_engine, event
from support import DEFAULT_ADDITIONS, KINDS, ROOT, SERVERS, on, repeats, run

from posthaste_client import DuplicateKey, Inbox, Outbox, PosthasteError
from posthaste_client._install import render
from posthaste_client._names import parse_table

RELEASED = ROOT / "crates/posthaste-cli/tests/cli/releases/released"
# The releases whose plain outbox has a format of its own.
FORMATS = sorted(dump.parent.name for dump in RELEASED.glob("*/postgres.sql"))
# Their tables have plain names, a hash, shortened side tables, and shortened names.
BRANCHES = ",".join(["audit", "Audit-log", "x" * 40, "x" * 46, "x" * 64])


def install(db, name="outbox"):
    with db.engine.begin() as connection:
        Outbox(name).install(connection)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("name", ["outbox", "public_outbox", "My-Events", "x" * 47])
def test_the_scripts_are_those_that_the_binary_prints(kind, name):
    dialect = kind.replace("mariadb", "mysql")
    name = f"outbox.{name}" if dialect != "mysql" else name
    name = name[:47] if kind == "sqlite" else name
    url = "sqlite:unused.db" if kind == "sqlite" else f"{kind}://root@127.0.0.1:1/unused"
    command = [os.environ["POSTHASTE_TEST_BINARY"], "migrate", "--print", "--portable", "--database-url", url]

    for action, options in [("install", []), ("uninstall", ["--uninstall"])]:
        assert render(action, parse_table(name, dialect), kind) == run(*command, "--table", name, *options)


@on(*KINDS)
def test_an_unsupported_name_changes_nothing(db):
    names = ["x" * 48, "it's", "a b", "a--b", "é", "outbox_to_a__branch", "", "a?", "a\n"]
    for name in [*names, *(["other.outbox"] if db.dialect == "mysql" else [])]:
        with pytest.raises(ValueError, match="outbox name"):
            install(db, name)
    assert db.tables() == set()


@on(*KINDS)
@pytest.mark.parametrize("table", ["outbox", "outbox_key", "outbox_inbox"])
def test_a_table_of_the_application_is_not_taken_over(db, table):
    db.sql(f"CREATE TABLE {table} (id integer, lane integer)")
    with pytest.raises(PosthasteError, match=f"{table}.* exists"):
        install(db)
    assert db.tables() == {table}


@on("postgres", "mysql", *repeats("mariadb"))
@pytest.mark.parametrize("has_routine", [True, False])
def test_an_existing_outbox_stays_intact(db, has_routine):
    if has_routine:
        db.migrate("--lanes=8", "--partition=day")
    else:
        db.sql(*db.migrate("--lanes=8", "--print", "--portable", "--no-enqueue-function").split("\n\n"))
    db.cli("enqueue", "--event-type=e")
    install(db)

    assert [db.count("outbox"), db.count("outbox_lane")] == [1, 9]
    db.assert_complete()


@on(*KINDS)
def test_a_lean_outbox_and_its_branches_get_only_relay_health(db):
    db.migrate("--lean", "--add-branch", BRANCHES)
    relay_tables = [table for table in db.tables() if table.endswith("_relay")]
    assert len(relay_tables) == 6
    quote = db.engine.dialect.identifier_preparer.quote_identifier
    db.sql(*(f"ALTER TABLE {quote(table)} DROP COLUMN report" for table in relay_tables))
    install(db)

    assert db.migrate("--check") == "up to date\n"
    planned = db.migrate("--dry-run", "--add", DEFAULT_ADDITIONS).splitlines()
    assert len(planned) == 4 * len(relay_tables)


@on("sqlite")
def test_an_installation_that_stopped_before_its_indexes_gets_them(db):
    script = db.migrate("--print", "--portable").split("\n\n")
    first_index = next(index for index, sql in enumerate(script) if sql.startswith("CREATE UNIQUE INDEX"))
    db.sql(*script[:first_index])
    install(db)
    db.assert_complete()


@on(*SERVERS)
def test_an_inbox_can_be_cleared_and_extended_to_an_outbox(db):
    db.cli("migrate", "--inbox-only")
    with db.engine.begin() as connection:
        Inbox().first_time(connection, "c", "cleared")
        Outbox().clear(connection)
        Inbox().first_time(connection, "c", "kept")
    install(db)

    assert db.count("outbox_inbox") == 1
    db.assert_complete()


@on("mysql")
@pytest.mark.parametrize("step", ["INSERT IGNORE INTO `outbox_lane`", "EXISTS `outbox_key`", "CREATE PROCEDURE"])
def test_an_interrupted_installation_continues(db, step):
    def interrupt(connection, cursor, sql, *rest):
        if step in sql:
            raise InterruptedError

    event.listen(db.engine, "before_cursor_execute", interrupt)
    with pytest.raises(InterruptedError):
        install(db)
    event.remove(db.engine, "before_cursor_execute", interrupt)
    install(db)

    assert db.count("outbox_lane") == 65
    db.assert_complete()


@on("postgres")
def test_the_schema_comes_from_the_name_or_the_search_path(db):
    install(db, "billing.events")
    with db.engine.begin() as connection:
        connection.exec_driver_sql("SET search_path = billing, public")
        Outbox().install(connection)
        connection.exec_driver_sql("SET search_path = public, billing")
        Outbox().install(connection)
        Outbox().enqueue(connection, "e")

    assert (db.tables(), db.count("billing.outbox")) == (set(), 1)
    db.assert_complete("billing.events")


@on("postgres")
def test_only_a_full_name_uninstalls_the_outbox_of_another_schema(db, caplog):
    install(db)
    db.sql("CREATE SCHEMA tenant")
    for name, remaining in [("outbox", db.tables()), ("public.outbox", set())]:
        with db.engine.begin() as connection:
            connection.exec_driver_sql("SET search_path = tenant, public")
            Outbox(name).uninstall(connection)
        assert db.tables() == remaining

    [warning] = caplog.messages
    assert "public.outbox is outside the current schema" in warning


@on("postgres", "mysql", "sqlite")
@pytest.mark.parametrize("name", ["outbox", 'It\'s "a" `b` {c}', "é" * 10 + "x" * 42])
def test_the_names_match_those_of_the_binary(db, name):
    outbox = Outbox(name)
    db.migrate("--table", name, "--add-branch", BRANCHES, *(["--partition=day"] if db.kind == "postgres" else []))
    assert [table for table in db.tables() if not outbox.owns_table(table)] == []

    with db.engine.begin() as connection:
        message_id = outbox.enqueue(connection, "e", idempotency_key="k")
        assert Inbox(name).first_time(connection, "c", "k")
        assert [message.id for message in outbox.enqueued(connection)] == [message_id]
        outbox.clear(connection)
        assert outbox.enqueued(connection) == []


def test_similar_tables_are_not_ours():
    similar = [
        "bank__branch",
        "outbox_notes",
        "outbox_to_a__branch_notes",
        "outbox_to_do_key",
        "my_outbox",
        "outbox_p1",
    ]
    assert list(filter(Outbox().owns_table, similar)) == []

    outbox = Outbox("billing.events")
    assert [outbox.owns_table("events_key", schema) for schema in [None, "billing", "public"]] == [True, True, False]


def test_clear_empties_only_the_outboxs_own_branches(db):
    branches = ["outbox_to_a__branch", "outbox_to_eu_to_a__branch"]
    for name in ["outbox", "outbox_to_eu"]:
        db.migrate("--table", name, "--add-branch=a")
    db.sql(*(f"INSERT INTO {branch} (event_type) VALUES ('e')" for branch in branches))

    with db.engine.begin() as connection:
        Outbox().clear(connection)
    assert list(map(db.count, branches)) == [0, 1]


def load_release(db, release):
    script = (RELEASED / release / f"{db.kind}.sql").read_text("utf-8")
    if db.kind == "postgres":
        db.sql(script.replace("posthaste_fixture", "public"))
    elif db.kind == "sqlite":
        with closing(sqlite3.connect(db.url.database)) as connection:
            connection.executescript(script)
    else:
        engine = create_engine(db.url_for(), connect_args={"client_flag": pymysql.constants.CLIENT.MULTI_STATEMENTS})
        with engine.execution_options(no_parameters=True).begin() as connection:
            connection.exec_driver_sql(script.replace("posthaste_fixture", db.url.database))
        engine.dispose()


@on("postgres", "mysql", "sqlite", *repeats("mariadb"))
@pytest.mark.parametrize("release", FORMATS)
def test_the_outbox_of_each_format_works(db, release):
    load_release(db, release)
    before = db.count("outbox")
    # This adds the routine to the first release, which has none.
    install(db)

    with db.engine.begin() as connection:
        message_id = Outbox().enqueue(connection, "é", ["🦀"], aggregate=("order", 7), idempotency_key="new")
        with pytest.raises(DuplicateKey):
            Outbox().enqueue(connection, "e", idempotency_key="new")
        messages = {message.id: message for message in Outbox().enqueued(connection)}

    assert len(messages) == before + 1
    assert (messages[message_id].event_type, messages[message_id].json()) == ("é", ["🦀"])
