//! Servers that only speak the protocol, and setups that break the order of a key.

use std::sync::Arc;

use posthaste::{Admin, BoxError, Relay, publish_fn};
use posthaste_mysql::{MySqlOptions, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Cluster;

use super::rewriting_proxy;
use crate::support::{
    Engine, Fixture, block_on, check_numbered, doctor, field, json_lines, numbered_lines, postgres_sql,
    run_at,
};

#[matrix(mysql, mariadb)]
fn no_uncommitted_message_is_loaded_if_isolation_levels_last(engine: Engine) {
    let db = Fixture::on(engine);
    let url = rewriting_proxy::start(&db, "SET TRANSACTION ISOLATION", "SET SESSION TRANSACTION ISOLATION");
    let mut tail = db.start(&["tail", "--json", "--event-type=late*", "--database-url", &url]);
    tail.wait_for_log("watching");
    let enqueue = |name| format!("CALL outbox_enqueue('{name}', '1', 'order', '7', NULL, NULL, NULL, NULL)");

    let mut producer = db.connect();
    producer.execute("BEGIN");
    producer.execute(&enqueue("late.rolled_back"));
    // These are loaded by one statement, by several in a snapshot, and by lane.
    for count in [5, 600, 1_500] {
        db.enqueue(&numbered_lines(count, 50));
        let published = db.drain_at(&url);
        assert_eq!(published.len(), count, "{engine:?}");
        check_numbered(&published, count);
    }
    producer.execute("ROLLBACK");

    producer.execute(&enqueue("late.committed"));
    assert_eq!(field(&json_lines(&tail.line()), "event_type"), ["late.committed"]);
}

fn assert_refuses_new_outbox(url: &str, name: &str) {
    for command in [&["migrate", "--table=new"][..], &["migrate", "--table=new", "--dry-run"]] {
        run_at(url, command).failed_with(2, &["cannot create an outbox", name]);
    }
    run_at(url, &["status", "--table=new"]).failed_with(1, &["there is no outbox"]);
}

/// Asserts that the existing outbox works, with one warning of the relay and a finding of this severity.
fn assert_reported(fixture: &Fixture, url: &str, name: &str, severity: &str) {
    run_at(url, &["migrate"]).succeeded();
    run_at(url, &["enqueue", "--event-type=e", "--payload=1"]).succeeded();
    let relay = run_at(url, &["relay", "--drain", "--to=stdout"]);
    assert_eq!(relay.stderr.matches(name).count(), 1, "{relay:?}");
    assert_eq!(json_lines(&relay.succeeded()).len(), 1);
    assert!(doctor(fixture, &format!("--database-url {url}")).expect("engine", severity).contains(name));
}

#[needs(mysql)]
#[test]
fn engines_that_imitate_mysql_are_named() {
    let fixture = Fixture::on(Engine::MySql);
    let with_version = |version| rewriting_proxy::start(&fixture, "VERSION()", version);
    for (version, name) in [("'8.0.31-Vitess'", "Vitess"), ("'8.0.11-TiDB-v8.5.0'", "TiDB")] {
        let url = with_version(version);
        assert_refuses_new_outbox(&url, name);
        assert_reported(&fixture, &url, name, "error");

        let store = MySqlStore::new(MySqlOptions::new(&url).table("new")).unwrap();
        assert!(block_on(store.migrate()).unwrap_err().to_string().contains(name));
        run_at(&url, &["migrate", "--inbox-only", "--table=consumer"]).succeeded();
    }
    run_at(&with_version("'5.7.25-TiDB-v6.5.0'"), &["migrate"]).failed_with(2, &["the server is TiDB"]);

    let untested = with_version("'8.0.30-OceanBase'");
    run_at(&untested, &["migrate", "--table=new"]).succeeded();
    assert_reported(&fixture, &untested, "OceanBase", "warning");
}

#[needs(own_postgres)]
#[test]
fn engines_that_imitate_postgres_are_named() {
    let cluster = Cluster::start(&["allow_system_table_mods=on"]);
    let fixture = Fixture::bare();
    let url = cluster.url("postgres");
    run_at(&url, &["migrate"]).succeeded();

    let version = |text| {
        format!(
            "CREATE OR REPLACE FUNCTION pg_catalog.version() RETURNS text LANGUAGE sql AS $$SELECT '{text}'$$"
        )
    };
    let dsql =
        "CREATE SCHEMA sys; CREATE FUNCTION sys.dsql_major_version() RETURNS int LANGUAGE sql AS 'SELECT 1'";
    let limitless = "CREATE SCHEMA rds_aurora; CREATE VIEW rds_aurora.limitless_subclusters AS SELECT 1";
    let reset = version("PostgreSQL 16") + "; DROP SCHEMA IF EXISTS sys, rds_aurora CASCADE";
    for (change, name) in [
        (&*version("CockroachDB CCL v24.3.0"), "CockroachDB"),
        (&version("PostgreSQL 15.2-YB-2.25.0.0-b0"), "YugabyteDB"),
        (dsql, "Aurora DSQL"),
        (limitless, "Aurora Limitless"),
    ] {
        postgres_sql(&url, change);
        assert_refuses_new_outbox(&url, name);
        assert_reported(&fixture, &url, name, "error");

        let store = PostgresStore::new(PostgresOptions::new(&url).table("new")).unwrap();
        assert!(block_on(store.migrate()).unwrap_err().to_string().contains(name));
        postgres_sql(&url, &reset);
    }

    postgres_sql(
        &url,
        "UPDATE pg_extension SET extname = 'citus';
         CREATE TABLE pg_catalog.pg_dist_partition (logicalrelid regclass, partmethod \"char\", colocationid int);
         INSERT INTO pg_dist_partition VALUES ('outbox', 'n', 0)",
    );
    assert_reported(&fixture, &url, "Citus", "warning");
    postgres_sql(&url, "UPDATE pg_dist_partition SET partmethod = 'h', colocationid = 1");
    assert_reported(&fixture, &url, "distributed outbox", "error");
    run_at(&url, &["migrate", "--table=new"]).succeeded();
}

#[needs(postgres)]
#[test]
fn a_relay_warns_about_each_cached_sequence_on_postgres() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.ok(&["migrate", "--add-branch=a,b"]);
    let sequences = ["outbox_seq_seq", "outbox_to_b__branch_seq_seq"];
    for name in sequences {
        fixture.schema().sql(&format!("ALTER SEQUENCE {{}}.{name} CACHE 100"));
    }

    // The first relay puts the branches into use.
    for _ in 0..2 {
        let routes = ["--route=*=a,b", "--set=destinations.a.to=null", "--set=destinations.b.to=null"];
        let relay = fixture.run(&[&["relay", "--drain"], &routes[..]].concat());
        for name in sequences {
            assert_eq!(relay.stderr.matches(&format!("{name} caches values")).count(), 1, "{relay:?}");
        }
    }
}

#[needs(postgres)]
#[test]
fn an_embedded_relay_warns_about_a_cached_sequence_on_postgres() {
    let fixture = Fixture::on(Engine::Postgres);
    fixture.schema().sql("ALTER SEQUENCE {}.outbox_seq_seq CACHE 100");
    let store = Arc::new(PostgresStore::new(PostgresOptions::new(fixture.url())).unwrap());
    let relay =
        Relay::recommended(store).publisher(publish_fn(|_| async { Ok::<_, BoxError>(()) })).build().unwrap();

    let log = std::fs::File::create(fixture.path("log")).unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log).finish();
    tracing::subscriber::with_default(subscriber, || block_on(relay.drain())).unwrap();
    assert!(std::fs::read_to_string(fixture.path("log")).unwrap().contains("caches values"));
}
