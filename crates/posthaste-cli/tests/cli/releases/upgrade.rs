//! Tables that the released binaries wrote (`ci/releases/record-fixtures`) keep their meaning.

use posthaste::Inbox;
use posthaste_mysql::{MySqlOptions, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use super::{Contents, Dump};
use crate::support::{Engine, Fixture, json_lines};

/// Its tables have no additions, enqueue routines or cancelled messages.
const FIRST_RELEASE: &str = "0.1.0";
/// The tables of these releases need `migrate` before a relay runs.
const WITHOUT_RELAY_HEALTH: [&str; 2] = [FIRST_RELEASE, "0.1.1"];

#[tokio::main(flavor = "current_thread")]
async fn is_new_to_the_inbox(fixture: &Fixture, id: &str) -> bool {
    match fixture.engine {
        Engine::Sqlite => {
            let mut connection = rusqlite::Connection::open(fixture.database()).unwrap();
            let tx = connection.transaction().unwrap();
            Inbox::new("outbox").unwrap().first_time(&tx, "billing", id).unwrap()
        }
        Engine::Postgres => {
            let store = PostgresStore::new(PostgresOptions::new(fixture.url())).unwrap();
            let mut client = store.client().await.unwrap();
            let tx = client.transaction().await.unwrap();
            store.inbox().first_time(&tx, "billing", id).await.unwrap()
        }
        Engine::MySql | Engine::MariaDb => {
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

fn check_contents(fixture: &Fixture, dump: &Dump) {
    if dump.sql.contains("posthaste_history") {
        let dead = fixture.list(&["--event-type", "dead"]).remove(0);
        let history = &fixture.show(dead["id"].as_str().unwrap())["history"];
        assert_eq!(history[0]["error"], dead["last_error"], "{history}");
    }
    if dump.release != FIRST_RELEASE {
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
    assert!(!is_new_to_the_inbox(fixture, "seen"));
    assert!(is_new_to_the_inbox(fixture, "unseen"));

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
fn the_tables_of_each_format_keep_their_contents(engine: Engine) {
    for dump in Dump::all(engine, Contents::Messages) {
        let fixture = &dump.restore(engine);
        if WITHOUT_RELAY_HEALTH.contains(&dump.release.as_str()) {
            assert!(!fixture.ok(&["migrate"]).contains("applied"));
        }
        fixture.ok(&["migrate", "--check"]);
        check_contents(fixture, &dump);
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn the_oldest_tables_accept_additions(engine: Engine) {
    let dump = Dump::of(FIRST_RELEASE, engine, Contents::Messages);
    let fixture = &dump.restore(engine);
    fixture.ok(&["migrate"]);

    for name in ["idempotency-key-index", "aggregate-index", "time-index", "history"] {
        let add = ["migrate", "--add", name];
        let check = ["migrate", "--add", name, "--check"];
        let pending = fixture.run(&check);
        assert_eq!((pending.code, pending.stdout), (1, format!("pending {name}\n")));

        assert_eq!(fixture.ok(&add), format!("added {name}\n"));
        assert_eq!(fixture.ok(&check), "up to date\n");
        assert_eq!(fixture.ok(&add), "up to date\n");
    }
    check_contents(fixture, &dump);
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn the_oldest_tables_get_a_sequence_only_on_mysql(engine: Engine) {
    let dump = Dump::of(FIRST_RELEASE, engine, Contents::Messages);
    let fixture = &dump.restore(engine);
    fixture.ok(&["migrate"]);
    let convert = ["migrate", "--add", "sequence"];
    if !engine.is_mysql() {
        fixture.run(&convert).failed_with(2, &["is for MySQL"]);
        return;
    }

    let advice = "posthaste migrate --add sequence";
    assert!(fixture.run(&["doctor"]).stdout.contains(advice));
    let pending = fixture.run(&[&convert[..], &["--check"]].concat());
    assert_eq!((pending.code, pending.stdout.as_str()), (1, "pending sequence\n"));

    let converted = fixture.run(&convert);
    assert!(converted.stderr.contains("producers and relays wait"), "{converted:?}");
    assert_eq!(converted.succeeded(), "added sequence\n");
    assert_eq!(fixture.ok(&convert), "up to date\n");
    assert!(!fixture.run(&["doctor"]).stdout.contains(advice));
    check_contents(fixture, &dump);
}

// Without a sequence, the rows of one statement have the same position, apart from their ids.
#[matrix(mysql, slow(mariadb))]
fn a_table_without_a_sequence_counts_each_blocked_row_once(engine: Engine) {
    let fixture = &Dump::of(FIRST_RELEASE, engine, Contents::Messages).restore(engine);
    let due = format!("CASE WHEN n = 0 THEN {} END", fixture.time_from_now("3600"));
    let created = fixture.time("1700000000 + SIGN(n)");
    fixture
        .generate(70_000, &[("aggregate_id", "'one'"), ("next_attempt_at", &due), ("created_at", &created)]);

    let first = &json_lines(&fixture.ok(&["explain", "--json", "--timeout", "forever"]))[0];
    assert_eq!((&first["aggregate"], &first["blocked"]), (&json!("order/one"), &json!(69_999)));
}

// SQLite has no routines, so the command enqueues there.
#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn the_enqueue_routine_works_before_and_after_migrating(engine: Engine) {
    for dump in Dump::all(engine, Contents::Messages) {
        let fixture = &dump.restore(engine);
        let enqueue = |event_type: &str, key: &str| {
            let values = format!(
                r#"'{event_type}', '"grüße"', 'order', '2', '{{"tenant": "acme"}}', NULL, '{key}', NULL"#
            );
            match engine {
                Engine::Postgres => {
                    fixture.schema().sql(&format!("SELECT {{}}.outbox_enqueue({values})"));
                }
                Engine::Sqlite => drop(fixture.ok(&[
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
                Engine::MySql | Engine::MariaDb => {
                    fixture.mysql().sql(&format!("CALL {{}}.outbox_enqueue({values})"));
                }
            }
        };
        if dump.release == FIRST_RELEASE {
            fixture.ok(&["migrate"]);
        }
        enqueue("duplicate", "used");
        enqueue("before", "first");
        fixture.ok(&["migrate"]);
        enqueue("duplicate", "first");
        enqueue("after", "second");
        if engine == Engine::Postgres {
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
