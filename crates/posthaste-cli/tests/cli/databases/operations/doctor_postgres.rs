//! `doctor` on PostgreSQL.

use posthaste_test_macros::needs;
use posthaste_test_support::Cluster;

use super::{enqueue, ok};
use crate::support::{Engine, Fixture, doctor, fix, postgres_sql, suggested_fix, until_some};

fn database(options: &[&str]) -> Fixture {
    Fixture::many_lanes_with(Engine::Postgres, options)
}

#[needs(postgres)]
#[test]
fn the_suggested_grants_and_policy_let_a_role_relay() {
    let db = database(&[]);
    enqueue(&db, "e");
    let role = format!("--no-listen --database-url {}", db.schema().role());
    fix(&db, &role, "privileges", "error");
    db.sql("REVOKE SELECT ON SEQUENCE outbox_seq_seq FROM {}");
    fix(&db, &role, "sequence", "warning");
    db.sql("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY");
    fix(&db, &role, "row_security", "error");
    ok(&db, &format!("relay --to null --drain {role}"));
    assert_eq!(db.status()["ready"], 0);
}

#[needs(postgres)]
#[test]
fn sequences_and_indexes_are_checked() {
    let db = database(&[]);
    enqueue(&db, "e");
    for change in ["RESTART", "CACHE 20"] {
        db.sql(&format!("ALTER SEQUENCE outbox_seq_seq {change}"));
        fix(&db, "", "sequence", "error");
    }
    db.sql("DROP INDEX outbox_ready");
    assert!(doctor(&db, "").expect("indexes", "error").contains("outbox_ready"));
}

#[needs(postgres, pooler)]
#[test]
fn a_pooler_needs_a_direct_connection_for_wake_up() {
    let db = database(&[]);
    let pooler = db.schema().pooled_url();
    let indirect = format!("--database-url {pooler} --table {}.outbox", db.schema().name);
    let until = |options: &str, severity| {
        until_some(severity, || doctor(&db, options).find("wake_up", severity).cloned())
    };
    assert!(until(&indirect, "warning")["fix"].as_str().unwrap().contains("--listen-url"));
    until(&format!("{indirect} --listen-url {}", db.url()), "ok");
    db.sql("DELETE FROM outbox_wake");
    assert!(doctor(&db, "").expect("wake_up", "warning").contains("posthaste migrate"));
}

#[needs(postgres)]
#[test]
fn notifications_for_a_killed_relay_are_a_warning() {
    let db = database(&[]);
    db.sql("INSERT INTO outbox_relay (id, leased_until, idle) VALUES (gen_random_uuid(), now() + '1 hour', true)");
    db.sql("UPDATE outbox_wake SET idle = true");
    doctor(&db, "--no-listen").expect("wake_up", "ok");

    db.sql("UPDATE outbox_relay SET leased_until = now()");
    fix(&db, "--no-listen", "wake_up", "warning");
}

#[needs(postgres)]
#[test]
fn a_gap_in_the_partitions_is_a_warning() {
    let db = database(&["--partition", "day"]);
    doctor(&db, "").expect("partitions", "ok");
    let tomorrow = db.schema().sql("SELECT to_char(now() AT TIME ZONE 'UTC' + '1 day', 'YYYYMMDD')");
    db.sql(&format!("DROP TABLE outbox_p{tomorrow}"));
    fix(&db, "", "partitions", "warning");
}

#[needs(postgres)]
#[test]
fn an_open_transaction_is_a_warning() {
    let db = database(&[]);
    let _open = db.schema().hold("SELECT 1");
    assert!(
        doctor(&db, "--max-transaction-age 0").expect("transactions", "warning").contains("has been open")
    );
    // Another test's session can briefly show a snapshot without a start time, which is reported as an unknown age.
    until_some("a report without old transactions", || {
        let report = doctor(&db, "--max-transaction-age 1000d");
        assert_eq!(report.find("transactions", "warning"), None);
        report.find("transactions", "ok").map(drop)
    });
}

#[needs(own_postgres)]
#[test]
fn vacuum_prepared_transactions_and_read_only_servers_are_checked() {
    let cluster =
        Cluster::start(&["autovacuum=on", "autovacuum_naptime=86400", "max_prepared_transactions=1"]);
    let (fixture, url) = (Fixture::bare(), cluster.url("postgres"));
    ok(&fixture, &format!("migrate --database-url {url}"));
    let options = format!("--database-url {url} --max-transaction-age 0 --no-listen");
    // Statistics are updated asynchronously.
    let until =
        |check, severity| until_some(check, || doctor(&fixture, &options).find(check, severity).cloned());
    for (check, damage) in [
        ("transactions", "BEGIN; PREPARE TRANSACTION 'forgotten'"),
        (
            "vacuum",
            "ALTER TABLE outbox SET (autovacuum_enabled = off, autovacuum_vacuum_threshold = 1000000, autovacuum_vacuum_insert_threshold = -1)",
        ),
        (
            "vacuum",
            "BEGIN; INSERT INTO outbox (event_type) SELECT 'e' FROM generate_series(1, 20000); ROLLBACK",
        ),
    ] {
        postgres_sql(&url, damage);
        postgres_sql(&url, suggested_fix(until(check, "warning")["fix"].as_str().unwrap()));
        until(check, "ok");
    }
    postgres_sql(&url, "ALTER ROLE postgres SET default_transaction_read_only = on");
    assert!(doctor(&fixture, &options).expect("connection", "error").contains("read-only"));
}

#[needs(own_postgres)]
#[test]
fn what_holds_back_vacuum_is_named() {
    let cluster = Cluster::start(&["max_prepared_transactions=1"]);
    let fixture = Fixture::bare();
    let url = cluster.url("postgres");
    let options = format!("--database-url {url} --no-listen");
    ok(&fixture, &format!("migrate --database-url {url}"));
    postgres_sql(&url, "BEGIN; PREPARE TRANSACTION 'forgotten'");
    postgres_sql(&url, "INSERT INTO outbox (event_type) SELECT 'e' FROM generate_series(1, 20000)");
    assert!(doctor(&fixture, &options).expect("snapshot", "ok").contains("forgotten"));

    postgres_sql(&url, "DELETE FROM outbox");
    postgres_sql(&url, "VACUUM outbox");
    doctor(&fixture, &format!("{options} --max-transaction-age 1h")).expect("snapshot", "ok");

    let impatient = format!("{options} --max-transaction-age 1ms");
    let finding =
        until_some("a warning", || doctor(&fixture, &impatient).find("snapshot", "warning").cloned());
    postgres_sql(&url, suggested_fix(finding["fix"].as_str().unwrap()));
    assert!(!doctor(&fixture, &options).expect("snapshot", "ok").contains("forgotten"));
}
