//! Side tables that a database cleaner has emptied or dropped.

use posthaste_test_macros::{matrix, needs};

use crate::support::{Engine, Fixture, check_numbered, json_lines, numbered_lines};

const CAUSE: &str = "rows are missing from the side tables";
const NAMED: &str = "[destinations.out]\nto = 'stdout'\n[[routes]]\nevent_type = '*'\nto = 'out'\n";

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn migrate_restores_missing_rows(db: &Fixture) {
    let config = db.file("named.toml", NAMED);
    let drain = || json_lines(&db.ok(&["relay", "--drain", "--quiet", "--config", &config]));
    let lanes = db.status()["lanes"]["total"].clone();
    assert!(drain().is_empty());
    for tables in [
        &["lane"][..],
        &["lane WHERE lane > 40"],
        &["lane WHERE destination = 'out'"],
        &["migrations"],
        &["destination", "relay"],
        &["lane", "migrations", "destination", "relay", "key", "inbox"],
    ] {
        db.enqueue(&numbered_lines(200, 100));
        for table in tables {
            db.sql(&format!("DELETE FROM outbox_{table}"));
        }
        // Relays restore their own rows, and on SQLite the lane too.
        if tables.contains(&"migrations") || (tables[0].starts_with("lane") && db.engine != Engine::Sqlite) {
            db.run(&["status"]).failed_with(1, &[CAUSE, "posthaste migrate"]);
            let relay = db.run(&["relay", "--to=stdout", "--drain"]);
            assert!(relay.code == 1 && relay.stderr.contains(CAUSE), "{relay:?}");
            assert_eq!(db.run(&["migrate", "--check"]).code, 1);
            assert!(db.ok(&["migrate"]).contains("restore side table rows"), "{tables:?}");
        }
        assert_eq!(check_numbered(&drain(), 200), 0, "{tables:?}");
        assert_eq!(db.status()["lanes"]["total"], lanes);
    }
    assert_eq!(db.ok(&["migrate"]), "up to date\n");
}

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn a_relay_exits_if_a_side_table_is_missing(db: &Fixture) {
    db.sql("DROP TABLE outbox_inbox");
    let migrate = db.run(&["migrate"]);
    assert!(migrate.stderr.contains("outbox_inbox") && !migrate.stdout.contains("up to date"), "{migrate:?}");
    for table in ["outbox_relay", "outbox_lane"] {
        db.sql(&format!("DROP TABLE {table}"));
        let relay = db.run(&["relay", "--drain", "--to", "null"]);
        assert!(relay.code == 1 && relay.stderr.contains("a table is missing"), "{relay:?}");
    }
}

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn a_running_relay_reports_the_cause_and_recovers(db: &Fixture) {
    let mut relay = db.start(&["relay", "--to", "stdout"]);
    db.enqueue_one(&["--event-type", "before"]);
    relay.line();
    db.until_settled();
    if db.engine == Engine::Sqlite {
        db.sql("DELETE FROM outbox_migrations");
    }
    // One row only, by its whole key: locking several could deadlock with a lease renewal.
    db.sql("DELETE FROM outbox_lane WHERE lane = 0 AND destination = 'default'");
    relay.wait_for_log(CAUSE);
    db.ok(&["migrate"]);
    db.enqueue(&numbered_lines(400, 400));
    let mut published = std::collections::BTreeSet::new();
    while published.len() < 400 {
        published.extend(json_lines(&relay.line()).iter().map(|message| message["id"].to_string()));
    }
}

#[needs(postgres)]
#[test]
fn postgres_warns_of_an_empty_wake_table_and_restores_it() {
    let db = Fixture::many_lanes(Engine::Postgres);
    db.sql("DELETE FROM outbox_wake");
    db.enqueue_one(&["--event-type", "e"]);
    assert_eq!(db.drain().len(), 1);
    assert!(db.run(&["status"]).stderr.contains("is empty, so relays only poll"));
    db.ok(&["migrate"]);
    assert_eq!(db.schema().sql("SELECT count(*) FROM {}.outbox_wake"), "1");
}
