//! The addition `history`.

use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Receiver;
use serde_json::Value;

use crate::support::{Engine, Fixture, Ui, field};

pub(crate) fn events(message: &Value) -> Vec<&str> {
    field(message["history"].as_array().unwrap(), "event")
}

#[matrix(sqlite, postgres, extended(mysql, mariadb), fixture = lean)]
fn attempts_and_repairs_are_listed(db: &Fixture) {
    let fixture = &db;
    let id = fixture.enqueue_one(&["--event-type", "a", "--payload", "1"]);
    assert_eq!(fixture.show(&id).get("history"), None);
    assert_eq!(fixture.ok(&["migrate", "--add", "history"]), "added history\n");

    let receiver = Receiver::new();
    receiver.refuse("/a", 500, None);
    let url = receiver.url("/a");
    let relay = fixture.start(&[
        "relay",
        "--to",
        &url,
        "--max-attempts=3",
        "--grace-period=0s",
        "--retry-base=1ms",
        "--name=é \"😀\"",
    ]);
    fixture.wait_for_status("the dead letter", |status| status["dead"] == 1);
    relay.signal("TERM");
    relay.end();

    let dead = fixture.show(&id);
    assert_eq!(events(&dead), ["failed", "failed", "dead_lettered"]);
    for (entry, number) in dead["history"].as_array().unwrap().iter().zip(1..) {
        assert_eq!((&entry["attempt"], &entry["error"]), (&number.into(), &dead["last_error"]));
        assert_eq!(entry["relay"], "é \"😀\"");
        assert!(entry["duration_seconds"].as_f64().unwrap() > 0.0, "{entry}");
        assert!(entry["at"].as_str() >= dead["enqueued_at"].as_str(), "{entry}");
    }

    fixture.ok(&["redrive", &id]);
    let healthy = fixture.enqueue_one(&["--event-type", "a", "--payload", "2"]);
    assert_eq!(fixture.drain().len(), 2);
    fixture.ok(&["replay", &id, "--yes"]);
    let replayed = fixture.show(&id);
    assert_eq!(events(&replayed), ["failed", "failed", "dead_lettered", "redriven", "replayed"]);
    assert!(replayed["history"][3]["by"].as_str().unwrap().contains('@'), "{replayed}");
    assert!(fixture.ok(&["show", &id]).contains("attempt 2 failed after "));
    assert!(events(&fixture.show(&healthy)).is_empty());

    for _ in 0..4 {
        fixture.ok(&["cancel", &id, "--yes"]);
        fixture.ok(&["redrive", &id]);
    }
    let expected = [vec!["failed", "replayed"], ["cancelled", "redriven"].repeat(4)].concat();
    assert_eq!(events(&fixture.show(&id)), expected);
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn the_first_failure_and_recent_repairs_outlast_further_failures(db: &Fixture) {
    let id = db.enqueue_one(&["--event-type", "a", "--payload", "1", "--delay", "1h"]);
    let receiver = Receiver::new();
    let fail = |status, attempts| {
        receiver.refuse("/", status, None);
        let url = receiver.url("/");
        let relay = db.start(&[
            "relay",
            "--to",
            &url,
            "--max-attempts",
            attempts,
            "--grace-period=0s",
            "--retry-base=1ms",
            "--retry-cap=1ms",
        ]);
        db.wait_for_status("the dead letter", |status| status["dead"] == 1);
        relay.signal("TERM");
        relay.end();
    };
    let assert_history = |expected: &[&[&str]]| {
        let message = db.show(&id);
        assert_eq!(events(&message), expected.concat());
        let first =
            message["history"].as_array().unwrap().iter().find(|entry| entry["event"] == "failed").unwrap();
        assert_eq!((&first["attempt"], &first["error"]), (&1.into(), &"HTTP 409 Conflict".into()));
    };

    db.ok(&["retry", &id]);
    fail(409, "3");
    db.ok(&["redrive", &id]);
    fail(422, "15");
    assert_history(&[&["retried", "failed", "redriven"], &["failed"; 6], &["dead_lettered"]]);

    for _ in 0..5 {
        db.ok(&["redrive", &id]);
        db.ok(&["cancel", &id]);
    }
    db.ok(&["redrive", &id]);
    fail(422, "6");
    assert_history(&[
        &["failed"],
        &["cancelled", "redriven"].repeat(3),
        &["failed", "failed", "dead_lettered"],
    ]);
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn a_refused_history_stops_no_settle_or_repair(db: &Fixture) {
    let check = "ALTER TABLE outbox ADD CONSTRAINT no_history CHECK (posthaste_history IS NULL)";
    let trigger = "CREATE TRIGGER no_history BEFORE UPDATE OF posthaste_history ON outbox BEGIN SELECT RAISE(ABORT, 'no'); END";
    db.execute(db.pick(trigger, check, check));

    let id = db.enqueue_one(&["--event-type", "bad", "--payload", "1"]);
    db.dead_letter_bad_messages();
    assert_eq!(db.show(&id)["state"], "dead");

    db.ok(&["redrive", &id]);
    assert_eq!(db.drain().len(), 1);
    assert!(events(&db.show(&id)).is_empty());
}

#[matrix(mysql, extended(mariadb))]
fn a_repair_and_its_entry_update_a_row_once(db: &Fixture) {
    let id = db.enqueue_one(&["--event-type", "order.paid", "--payload", "1"]);
    db.execute("CREATE TABLE updates (id BINARY(16))");
    db.execute(
        "CREATE TRIGGER counting AFTER UPDATE ON outbox FOR EACH ROW INSERT INTO updates VALUES (NEW.id)",
    );

    db.ok(&["cancel", &id]);
    db.ok(&["redrive", &id]);

    assert_eq!(db.value("SELECT COUNT(*) FROM updates"), "2");
    assert_eq!(events(&db.show(&id)), ["cancelled", "redriven"]);
}

#[test]
fn the_dashboard_lists_the_history_and_names_its_user() {
    let fixture = Fixture::bare();
    fixture.ok(&["init", "--to", "null"]);
    fixture.ok(&["migrate", "--config", "posthaste.toml"]);
    let id = fixture.enqueue_one(&["--event-type", "bad", "--payload", "1"]);
    fixture.dead_letter_bad_messages();

    let password = fixture.file("password", "correct horse");
    let ui = Ui::start(&fixture, &["--password-file", &password, "--username", "<b>ann"]);
    ui.send(&format!("POST /actions/redrive?id={id}&confirmed=1"), "<b>ann:correct horse");
    fixture.wait_for_status("the redrive", |status| status["dead"] == 0);

    let page = ui.send(&format!("GET /messages/{id}"), "<b>ann:correct horse");
    for text in
        ["attempt 1 failed after", "redriven", "&lt;b&gt;ann in the dashboard", "was: refused by the test"]
    {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[needs(postgres)]
#[test]
fn a_new_postgres_partition_takes_the_histories_of_its_rows() {
    let db = Fixture::bare_on(Engine::Postgres);
    db.run_line("migrate --partition day").succeeded();
    let id = db.enqueue_one(&["--event-type", "bad", "--payload", "1"]);
    db.dead_letter_bad_messages();
    let place = || db.value("SELECT tableoid::regclass::text FROM outbox");
    let partition = place();
    db.execute(&format!(
        "ALTER TABLE outbox DETACH PARTITION {partition}; \
         INSERT INTO outbox (id, event_type, posthaste_history) SELECT id, event_type, posthaste_history FROM {partition}; \
         DROP TABLE {partition}"
    ));
    assert_eq!(place(), "outbox_default");

    db.run_line("partitions --once").succeeded();
    assert_eq!(place(), partition);
    assert_eq!(events(&db.show(&id)), ["dead_lettered"]);
}
