"""How `posthaste migrate` installs <table>_enqueue."""

import re

import pytest
from conftest import SERVERS, on, payload_of
from sqlalchemy.exc import DBAPIError

ADD = ["--add", "enqueue-function"]


def assert_enqueues(db, routine="outbox_enqueue"):
    with db.engine.begin() as connection:
        message_id = db.enqueue(connection, routine, payload="[]", idempotency_key="k")
    assert list(db.drain()) == [message_id]


def drop_routine(db):
    if db.dialect == "mysql":
        db.sql("DROP PROCEDURE outbox_enqueue")
    else:
        overloads = db.sql("SELECT oid::regprocedure::text FROM pg_proc WHERE proname = 'outbox_enqueue'")
        db.sql(*(f"DROP FUNCTION {signature}" for (signature,) in overloads))


@on(*SERVERS)
def test_an_existing_outbox_gets_the_routine(db):
    db.migrate()
    drop_routine(db)
    assert db.cli("migrate", "--check", *ADD, code=1).stdout == "pending enqueue-function\n"
    assert db.migrate(*ADD).stdout == "added enqueue-function\n"
    assert db.migrate(*ADD).stdout == "up to date\n"
    drop_routine(db)
    db.migrate()
    assert_enqueues(db)


@on(*SERVERS)
def test_printed_sql_installs_the_routine(db):
    script = db.migrate("--print").stdout
    if db.dialect == "postgres":
        db.sql(script)
    else:
        tables, procedure = re.fullmatch(r"(.*)DELIMITER //\n(.*) //\nDELIMITER ;\n", script, re.DOTALL).groups()
        db.sql(*filter(str.strip, tables.split(";")), procedure)
    db.cli("migrate", "--check", *ADD)
    assert_enqueues(db)


@on(*SERVERS, "sqlite")
def test_printed_sql_installs_what_the_file_from_init_names(db, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    db.cli("init", "--to", "null")
    script = db.cli("migrate", "--print", "--config", "posthaste.toml").stdout
    if db.dialect == "sqlite":
        with db.autocommit() as connection:
            connection.connection.executescript(script)
    elif db.dialect == "postgres":
        db.sql(script)
    else:
        tables, procedure, indexes = re.fullmatch(r"(.*)DELIMITER //\n(.*) //\nDELIMITER ;\n(.*)", script, re.DOTALL).groups()
        db.sql(*filter(str.strip, (tables + indexes).split(";")), procedure)

    db.cli("migrate", "--check", "--add", "aggregate-index,idempotency-key-index,time-index")
    db.cli("enqueue", "--event-type", "e", "--payload", "not JSON")
    assert [payload_of(message) for message in db.drain().values()] == [b"not JSON"]


@on(*SERVERS)
def test_a_partitioned_table_with_a_long_qualified_name(db):
    schema = "Not in search_path" if db.dialect == "postgres" else db.url.database
    db.table = f"{schema}." + "It's $enqueue$ {outbox}".ljust(63, "x")
    db.migrate("--partition", "month")
    printed = db.migrate("--print", *ADD).stdout
    assert_enqueues(db, re.search(r"^CREATE.* (?:FUNCTION|PROCEDURE) (?:/\*.*\*/ )?(.*)\($", printed, re.MULTILINE)[1])


@on(*SERVERS)
def test_a_user_who_may_not_create_routines_can_migrate(db):
    if db.dialect == "postgres":
        db.migrate()
        drop_routine(db)
        db.sql("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        user = db.user("GRANT SELECT ON ALL TABLES IN SCHEMA public")
    else:
        user = db.user(f"GRANT CREATE, ALTER, INDEX, SELECT, INSERT, DROP ON {db.url.database}.*")
    assert re.search("warning: .*outbox_enqueue.*CREATE", user.migrate().stderr)
    assert "CREATE" in user.cli("migrate", *ADD, code=1).stderr
    db.migrate()
    with user.engine.connect() as connection, pytest.raises(DBAPIError, match="denied"):
        user.enqueue(connection)


@on(*SERVERS)
def test_a_routine_of_the_same_name_is_left_alone(db):
    postgres = "CREATE FUNCTION outbox_enqueue(text) RETURNS int LANGUAGE sql AS 'SELECT 7'", "SELECT outbox_enqueue('e')"
    mysql = "CREATE PROCEDURE outbox_enqueue() SELECT 7", "CALL outbox_enqueue()"
    create, call = postgres if db.dialect == "postgres" else mysql
    db.sql(create)
    assert "not created by posthaste" in db.migrate().stderr
    assert db.sql(call) == [(7,)]


@on("mysql", "mariadb")
def test_a_new_outbox_keeps_the_digits_of_a_number(db):
    assert db.migrate().stderr == ""
    db.cli("enqueue", "--event-type", "e", "--payload", "12345678901234567.89")
    assert [payload_of(message) for message in db.drain().values()] == [b"12345678901234567.89"]


@on("sqlite")
def test_sqlite_has_no_routine(db):
    assert "sql-contract.md" in db.cli("migrate", *ADD, code=2).stderr
