"""Executes the SQL of the README, docs/sql-contract.md, docs/consuming.md, `enqueue --help` and the producer's grants."""

import re
from textwrap import dedent

import pytest
from conftest import ROOT, SERVERS, on, payload_of
from sqlalchemy import MetaData, Table, insert
from sqlalchemy.exc import DBAPIError

DIALECTS = {"PostgreSQL": "postgres", "MySQL": "mysql", "SQLite": "sqlite"}


def sql_blocks(path):
    return re.findall(r"```sql\n(.*?)```", (ROOT / path).read_text("utf-8"), re.DOTALL)


def statements(db, blocks):
    """The statements that follow a comment naming this database."""
    found = []
    for block in blocks:
        unlabelled, *parts = re.split(rf"^-- ({'|'.join(DIALECTS)}).*\n", block, flags=re.MULTILINE)
        assert not unlabelled.strip(), f"start this SQL with a comment that names its database: {block}"
        for label, sql in zip(parts[::2], parts[1::2], strict=True):
            if DIALECTS[label] == db.dialect:
                found += filter(str.strip, sql.split(";"))
    assert found
    return found


@pytest.fixture
def shop(db):
    db.cli("migrate")
    db.sql("CREATE TABLE orders (id int, state text)", "INSERT INTO orders VALUES (7, 'new')")
    return db


@on(*SERVERS, "sqlite")
def test_readme_and_help(shop):
    help_sql = re.search(r"^  -- PostgreSQL.*?\n\n", shop.cli("enqueue", "--help").stdout, re.DOTALL | re.MULTILINE)
    for blocks in ([dedent(help_sql[0])], sql_blocks("README.md")):
        shop.sql(*statements(shop, blocks))
        published = {(payload_of(message), message["content_type"]) for message in shop.drain().values()}
        assert published == {(b'{"id": 7}', "application/json")}


@on(*SERVERS, "sqlite")
def test_sql_contract(shop):
    # When everything runs twice, review.requested is enqueued once, and cart.abandoned (not on SQLite) twice.
    with shop.delaying_by_an_hour(1 if shop.dialect == "sqlite" else 3):
        shop.sql(*statements(shop, sql_blocks("docs/sql-contract.md")) * 2)
    published = list(shop.drain().values())
    expected = ["order.paid", "order.exported"] if shop.dialect == "postgres" else ["order.paid"]
    assert [message["event_type"] for message in published] == expected * 2
    paid = published[0]
    assert payload_of(paid) == (b'{"id": 7}' if shop.dialect == "mysql" else rb'{"path": "C:\\new"}')
    assert (paid["aggregate_id"], paid["headers"], paid["content_type"]) == ("7", {"tenant": "acme"}, "application/json")


@on(*SERVERS, "sqlite")
def test_the_withdrawal_statement(shop):
    [block] = [block for block in sql_blocks("docs/sql-contract.md") if "DELETE FROM" in block]
    ids = [shop.cli("enqueue", "--event-type=e", *options).stdout.strip() for options in ([], ["--delay=1h"])]
    user = shop
    if shop.dialect != "sqlite":
        script = shop.cli("migrate", "--print", "--grant=withdrawer=app").stdout
        user = shop.user(*re.findall(r"^(GRANT .*) TO ", script, re.MULTILINE))

    for message_id in ids:
        user.sql(*statements(shop, [re.sub("[0-9a-f-]{36}", message_id, block)]))
    assert shop.sql("SELECT next_attempt_at FROM outbox") == [(None,)]


@on(*SERVERS)
def test_the_routine_checks_neither_json_nor_size(db):
    db.migrate()
    payload = "{" * (1024 * 1024 + 1)
    with db.engine.begin() as connection:
        message_id = db.enqueue(connection, payload=payload, content_type="application/json")
    assert payload_of(db.drain()[message_id]) == payload.encode()


@on(*SERVERS, "sqlite")
def test_the_inbox_statement(shop):
    shop.sql(*statements(shop, sql_blocks("docs/consuming.md")) * 2)
    assert shop.sql("SELECT count(*) FROM outbox_inbox") == [(1,)]


@on(*SERVERS)
def test_producer_grants(shop):
    grants = re.findall(r"^(GRANT .*) TO producer;", "".join(sql_blocks(f"docs/{shop.dialect}.md")), re.MULTILINE)
    schema = "public" if shop.dialect == "postgres" else shop.url.database
    producer = shop.user(*(re.sub(r"\bapp\b", schema, grant) for grant in grants))
    with producer.engine.begin() as connection:
        ids = {shop.enqueue(connection, idempotency_key="k")}
        assert shop.enqueue(connection, idempotency_key="k") is None
        if shop.dialect == "postgres":
            outbox = Table("outbox", MetaData(), autoload_with=connection)
            ids.add(str(connection.execute(insert(outbox).values(event_type="e", payload=b"\\")).inserted_primary_key[0]))
    assert set(shop.drain()) == ids
    with pytest.raises(DBAPIError, match="denied"):
        producer.sql("SELECT payload FROM outbox")
