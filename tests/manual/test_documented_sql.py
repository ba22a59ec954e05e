"""Executes the SQL of the README, docs/sql-contract.md, docs/consuming.md, `enqueue --help` and the producer's grants."""

import re
from datetime import UTC, datetime, timedelta
from textwrap import dedent

import pytest
from conftest import PROGRAMS, SERVERS, on, payload_of
from sqlalchemy import MetaData, Table, insert, text
from sqlalchemy.exc import DBAPIError

DIALECTS = {"PostgreSQL": "postgres", "MySQL": "mysql", "SQLite": "sqlite"}


def sql_blocks(path):
    return re.findall(r"```sql\n(.*?)```", (PROGRAMS / path).read_text("utf-8"), re.DOTALL)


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
    if shop.dialect == "postgres":
        shop.sql("ALTER TABLE orders ADD pay_by timestamptz DEFAULT now() + interval '1 hour'")

    # When everything runs twice, review.requested is enqueued once. cart.abandoned (not on SQLite) and payment.reminder
    # (only on PostgreSQL) are enqueued twice.
    with shop.delaying_by_an_hour({"postgres": 5, "mysql": 3, "sqlite": 1}[shop.dialect]):
        shop.sql(*statements(shop, sql_blocks("docs/sql-contract.md")) * 2)
    published = list(shop.drain().values())
    expected = ["order.paid", "order.exported"] if shop.dialect == "postgres" else ["order.paid"]
    assert [message["event_type"] for message in published] == expected * 2
    paid = published[0]
    assert payload_of(paid) == (b'{"id": 7}' if shop.dialect == "mysql" else rb'{"path": "C:\\new"}')
    assert (paid["aggregate_id"], paid["headers"], paid["content_type"]) == ("7", {"tenant": "acme"}, "application/json")


def zones_that_change_soon():
    """POSIX rules with Berlin's offsets. In five days, the first enters summer time and the second leaves it."""
    soon, later = ((datetime.now(UTC) + timedelta(days)).timetuple().tm_yday % 365 + 1 for days in (5, 180))
    return [f"CET-1CEST,J{soon},J{later}", f"CET-1CEST,J{later},J{soon}"]


@on("postgres")
def test_an_exact_instant_across_a_clock_change(shop):
    [block] = [block for block in sql_blocks("docs/sql-contract.md") if "pay_by" in block]
    [exact] = statements(shop, [block])
    with_days = "SELECT outbox_enqueue('e', delay => pay_by - clock_timestamp()) FROM orders"
    shop.sql("ALTER TABLE orders ADD pay_by timestamptz")

    def hours_late(connection, call):
        message_id = connection.scalar(text(call))
        late = connection.scalar(text("SELECT next_attempt_at - pay_by FROM outbox o, orders WHERE o.id = :id"), {"id": message_id})
        return round(late / timedelta(hours=1), 2)

    # Berlin's offset can differ from today's in only one direction. The other zones provide both on any date.
    errors_with_days = set()
    with shop.engine.begin() as connection:
        for zone in ["Europe/Berlin", *zones_that_change_soon()]:
            connection.execute(text("SELECT set_config('timezone', :zone, true)"), {"zone": zone})
            # These due times lie on both sides of the next two clock changes.
            for days in range(10, 400, 30):
                connection.execute(text("UPDATE orders SET pay_by = :due"), {"due": datetime.now(UTC) + timedelta(days, hours=6)})
                assert hours_late(connection, exact) == 0, (zone, days)
                errors_with_days.add(hours_late(connection, with_days))
    assert errors_with_days == {-1, 0, 1}


@on("mysql", "mariadb")
def test_an_exact_instant_in_seconds(shop):
    [delay] = re.findall(r"`(TIMESTAMPDIFF\(.*?)`", (PROGRAMS / "docs/sql-contract.md").read_text("utf-8"))
    pay_by = f"'{datetime.now(UTC) + timedelta(hours=1):%Y-%m-%d %H:%M:%S}'"
    with shop.delaying_by_an_hour(1):
        shop.sql(f"CALL outbox_enqueue('e', NULL, NULL, NULL, NULL, NULL, NULL, {delay.replace('pay_by', pay_by)})")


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
