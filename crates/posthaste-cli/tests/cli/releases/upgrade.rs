//! Tables that the released binaries wrote (`ci/releases/record-fixtures`) keep their meaning.

use posthaste::Inbox;
use posthaste_mysql::{MySqlOptions, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_test_macros::{matrix, slow_repeat};
use serde_json::{Value, json};

use super::{FIRST_RELEASE, every_release, has_init, load, recorded, releases, sample};
use crate::support::{Engine, Fixture, json_lines};

fn restore(fixture: &Fixture, database: &str, release: &str) {
    load(fixture, database, &recorded(release, &format!("{database}.sql")));
}

#[tokio::main(flavor = "current_thread")]
async fn is_new_to_the_inbox(fixture: &Fixture, database: &str, id: &str) -> bool {
    match database {
        "sqlite" => {
            let mut connection = rusqlite::Connection::open(fixture.database()).unwrap();
            let tx = connection.transaction().unwrap();
            Inbox::new("outbox").unwrap().first_time(&tx, "billing", id).unwrap()
        }
        "postgres" => {
            let store = PostgresStore::new(PostgresOptions::new(fixture.url())).unwrap();
            let mut client = store.client().await.unwrap();
            let tx = client.transaction().await.unwrap();
            store.inbox().first_time(&tx, "billing", id).await.unwrap()
        }
        _ => {
            let store = MySqlStore::new(MySqlOptions::new(fixture.url())).unwrap();
            let mut client = store.client().await.unwrap();
            let mut tx = client.start_transaction(mysql_async::TxOpts::default()).await.unwrap();
            store.inbox().first_time(&mut tx, "billing", id).await.unwrap()
        }
    }
}

fn event_types(messages: &[Value]) -> Vec<&str> {
    messages.iter().map(|message| message["event_type"].as_str().unwrap()).collect()
}

fn check_contents(fixture: &Fixture, database: &str, release: &str) {
    if has_init(release) {
        let dead = fixture.list(&["--event-type", "dead"]).remove(0);
        let history = &fixture.show(dead["id"].as_str().unwrap())["history"];
        assert_eq!(history[0]["error"], dead["last_error"], "{history}");
    }
    if release != FIRST_RELEASE {
        assert_eq!(event_types(&fixture.list(&["--state", "cancelled"])), ["cancelled"]);
        fixture.ok(&["discard", "--state", "cancelled", "--yes"]);
    }
    assert_eq!(event_types(&fixture.list(&["--idempotency-key", "used"])), ["processed"]);
    assert_eq!(event_types(&fixture.list(&["--aggregate", "order/2"])), ["dead", "ready"]);
    for (state, expected) in [
        ("processed", &["processed"][..]),
        ("dead", &["dead", "parking"]),
        ("waiting", &["behind-parking", "delayed", "behind-delayed"]),
        ("ready", &["ready"]),
    ] {
        assert_eq!(event_types(&fixture.list(&["--state", state])), expected);
    }
    // Before a relay runs, because it may purge entries of this age.
    fixture
        .run(&["enqueue", "--event-type", "e", "--idempotency-key", "used"])
        .failed_with(1, &["idempotency key"]);
    assert!(!is_new_to_the_inbox(fixture, database, "seen"));
    assert!(is_new_to_the_inbox(fixture, database, "unseen"));

    fixture.enqueue_one(&["--event-type", "new", "--aggregate", "order/2"]);
    let published = fixture.drain();
    assert_eq!(event_types(&published), ["ready", "new"]);
    assert_eq!(published[0]["payload"], "\"grüße\"");
    assert_eq!(published[0]["headers"], json!({ "tenant": "acme" }));

    fixture.ok(&["redrive", "--event-type", "parking"]);
    assert_eq!(event_types(&fixture.drain()), ["parking", "behind-parking"]);
    fixture.ok(&["redrive", "--all"]);
    assert_eq!(event_types(&fixture.drain()), ["dead"]);
    assert_eq!(event_types(&fixture.list(&["--state", "waiting"])), ["delayed", "behind-delayed"]);
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(every_release)]
fn released_tables_work_without_migrating(engine: Engine) {
    let database = engine.key();
    for release in sample(releases()) {
        let fixture = &Fixture::bare_on(engine);
        restore(fixture, database, release);
        fixture.ok(&["migrate", "--check"]);
        check_contents(fixture, database, release);
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(every_release)]
fn released_tables_accept_additions(engine: Engine) {
    let database = engine.key();
    for release in sample(releases()) {
        let fixture = &Fixture::bare_on(engine);
        restore(fixture, database, release);
        assert!(!fixture.ok(&["migrate"]).contains("applied"));
        for name in ["idempotency-key-index", "aggregate-index"] {
            let (add, check) = (["migrate", "--add", name], ["migrate", "--add", name, "--check"]);
            if release == FIRST_RELEASE {
                let pending = fixture.run(&check);
                assert_eq!((pending.code, pending.stdout), (1, format!("pending {name}\n")));
                assert_eq!(fixture.ok(&add), format!("added {name}\n"));
            }
            assert_eq!(fixture.ok(&check), "up to date\n");
            assert_eq!(fixture.ok(&add), "up to date\n");
        }

        // The tables of 0.1.4 and later have this index already.
        let has_time_index = recorded(release, &format!("{database}.sql")).contains("_by_time");
        let expected = if has_time_index { "up to date\n" } else { "added time-index\n" };
        assert_eq!(fixture.ok(&["migrate", "--add", "time-index"]), expected);
        check_contents(fixture, database, release);
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(every_release)]
fn released_tables_are_converted_to_a_sequence(engine: Engine) {
    let database = engine.key();
    for release in sample(releases()) {
        let fixture = &Fixture::bare_on(engine);
        restore(fixture, database, release);
        fixture.ok(&["migrate"]);
        let convert = ["migrate", "--add", "sequence"];
        if matches!(database, "sqlite" | "postgres") {
            fixture.run(&convert).failed_with(2, &["is for MySQL"]);
            continue;
        }
        let advice = "posthaste migrate --add sequence";
        if release == FIRST_RELEASE {
            assert!(fixture.run(&["doctor"]).stdout.contains(advice));
            let pending = fixture.run(&[&convert[..], &["--check"]].concat());
            assert_eq!((pending.code, pending.stdout.as_str()), (1, "pending sequence\n"));
            let converted = fixture.run(&convert);
            assert!(converted.stderr.contains("producers and relays wait"), "{converted:?}");
            assert_eq!(converted.succeeded(), "added sequence\n");
        }
        assert_eq!(fixture.ok(&convert), "up to date\n");
        assert!(!fixture.run(&["doctor"]).stdout.contains(advice));
        check_contents(fixture, database, release);
    }
}

// Without a sequence, the rows of one statement have the same position, apart from their ids.
#[matrix(mysql, slow(mariadb))]
fn a_table_without_a_sequence_counts_each_blocked_row_once(engine: Engine) {
    let fixture = &Fixture::bare_on(engine);
    restore(fixture, engine.key(), FIRST_RELEASE);
    let due = format!("CASE WHEN n = 0 THEN {} END", fixture.time_from_now("3600"));
    let created = fixture.time("1700000000 + SIGN(n)");
    fixture
        .generate(70_000, &[("aggregate_id", "'one'"), ("next_attempt_at", &due), ("created_at", &created)]);

    let first = &json_lines(&fixture.ok(&["explain", "--json", "--timeout", "forever"]))[0];
    assert_eq!((&first["aggregate"], &first["blocked"]), (&json!("order/one"), &json!(69_999)));
}

// SQLite has no routines, so the command enqueues there.
#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(every_release)]
fn the_enqueue_routine_works_before_and_after_migrating(engine: Engine) {
    let database = engine.key();
    for release in sample(releases()) {
        let fixture = &Fixture::bare_on(engine);
        restore(fixture, database, release);
        let enqueue = |event_type: &str, key: &str| {
            let values = format!(
                r#"'{event_type}', '"grüße"', 'order', '2', '{{"tenant": "acme"}}', NULL, '{key}', NULL"#
            );
            match database {
                "postgres" => drop(fixture.schema().sql(&format!("SELECT {{}}.outbox_enqueue({values})"))),
                "sqlite" => drop(fixture.ok(&[
                    "enqueue",
                    "--event-type",
                    event_type,
                    "--aggregate=order/2",
                    "--payload=\"grüße\"",
                    "--header=tenant=acme",
                    "--idempotency-key",
                    key,
                    "--skip-duplicates",
                ])),
                _ => drop(fixture.mysql().sql(&format!("CALL {{}}.outbox_enqueue({values})"))),
            }
        };
        if release == FIRST_RELEASE {
            fixture.ok(&["migrate"]);
        }
        enqueue("duplicate", "used");
        enqueue("before", "first");
        fixture.ok(&["migrate"]);
        enqueue("duplicate", "first");
        enqueue("after", "second");
        if database == "postgres" {
            fixture
                .schema()
                .sql("INSERT INTO {}.outbox_key (key) VALUES ('00000000-0000-0000-0000-000000000007')");
            let call = "SELECT {}.outbox_enqueue('e', idempotency_key => '00000000-0000-0000-0000-000000000007'::uuid) IS NULL";
            assert_eq!(fixture.schema().sql(call), "t");
        }
        let published = fixture.drain();
        assert_eq!(event_types(&published), ["ready", "before", "after"]);
        for message in published {
            assert_eq!(
                (&message["payload"], &message["headers"]),
                (&json!("\"grüße\""), &json!({ "tenant": "acme" }))
            );
        }
    }
}

#[test]
fn an_unknown_addition_is_refused_before_anything_is_created() {
    let fixture = Fixture::bare();
    fixture.run(&["migrate", "--add", "other"]).failed_with(2, &["idempotency-key-index"]);
    assert!(!fixture.database().exists());
}
