//! `cancel`, `retry`, `replay`, and the filters and dry runs of every repair.

use std::collections::HashSet;

use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use super::{UNKNOWN_ID, enqueue, every_state, field, listed, objects, ok, run, words};
use crate::support::{Fixture, Running, check_numbered, json_lines, numbered_lines};

const RELAY: &str = "relay --to stdout --quiet --lease 2m --idle-poll 20ms";

#[matrix(sqlite, postgres, slow(mysql, mariadb), fixture = many_lanes)]
fn dry_runs_count_and_filters_limit_every_repair(db: &Fixture) {
    every_state(db);
    let before = db.list(&[]);
    for (line, expected) in [
        ("cancel --all", "cancel 3 messages"),
        ("retry --all", "retry 0 messages"),
        ("retry --state scheduled", "retry 1 message"),
        ("replay --since 1h", "replay 1 message"),
        ("redrive --error refused", "redrive 2 messages"),
        ("discard --all", "discard 3 messages"),
        ("purge --older-than 1ms --include-dead", "purge 4 messages (3 dead)"),
        ("purge --older-than 1d", "purge 0 messages"),
    ] {
        assert_eq!(ok(db, &format!("{line} --dry-run")), format!("would {expected}\n"));
    }
    assert_eq!(db.list(&[]), before);
    assert_eq!(ok(db, "discard --exact-error Timeout --yes"), "discarded 1 message\n");
    assert_eq!(ok(db, "redrive --aggregate order/8"), "redriven 1 message\n");
    assert_eq!(ok(db, "cancel --state blocked"), "cancelled 1 message\n");
    assert_eq!(ok(db, "purge --aggregate order/7 --include-dead"), "purged 2 messages (1 dead)\n");
    assert_eq!(listed(db, ""), "bad.a bad.b delayed ready");
    assert_eq!(objects(db, "cancel --all --limit 1")[0]["limit_reached"], true);
    assert_eq!(listed(db, "--state cancelled"), "bad.a");
    assert!(ok(db, "list").contains("cancelled by an operator"));
    ok(db, "redrive --state cancelled");
    assert!(!ok(db, "list").contains("cancelled"));
}

/// The next `count` distinct messages, once all of them are settled.
fn published(fixture: &Fixture, relay: &mut Running, count: usize) -> Vec<Value> {
    let mut seen = HashSet::new();
    let lines = std::iter::repeat_with(|| serde_json::from_str::<Value>(&relay.line()).unwrap());
    let lines = lines.filter(|line| seen.insert(line["id"].to_string())).take(count).collect();
    fixture.wait_for_status("settled", |status| status["ready"] == 0 && status["waiting"] == 0);
    lines
}

#[matrix(sqlite, extended(mysql), slow(postgres, mariadb), fixture = many_lanes)]
fn repairs_keep_the_order_while_a_relay_runs(db: &Fixture) {
    let mut relay = db.start(&words(RELAY));
    db.wait_for_status("leased", |status| status["lanes"]["leased"] != 0);
    let mut after = |line: &str, expected: &[&String]| {
        ok(db, line);
        assert_eq!(
            Vec::from_iter(&field(&published(db, &mut relay, expected.len()), "id")),
            expected,
            "{line}"
        );
    };
    let stuck_pair =
        || ["e --aggregate order/7 --delay 300d", "e --aggregate order/7"].map(|it| enqueue(db, it));
    let [first, second] = stuck_pair();
    after("retry --aggregate order/7 --state scheduled", &[&first, &second]);
    let [third, fourth] = stuck_pair();
    after(&format!("cancel {third}"), &[&fourth]);
    ok(db, "redrive --state cancelled");
    after(&format!("retry {third}"), &[&third]);
    after("replay --aggregate order/7", &[&first, &second, &third, &fourth]);
}

#[matrix(sqlite, extended(mariadb), slow(postgres, mysql), fixture = many_lanes)]
fn a_replay_of_several_batches_keeps_the_order(db: &Fixture) {
    db.enqueue(&numbered_lines(1_200, 40));
    db.drain();
    let mut relay = db.start(&words(RELAY));
    let command = db.start(&words("replay --all"));
    check_numbered(&published(db, &mut relay, 1_200), 1_200);
    let (code, stdout, stderr) = command.end();
    assert_eq!((code, stdout.as_str()), (Some(0), "replayed 1200 messages\n"), "{stderr}");
    assert!(stderr.contains("duplicates"), "{stderr}");
}

#[test]
fn cancel_reports_messages_in_flight_and_unknown_ids() {
    let fixture = Fixture::new();
    // The pipe is never read, so a message larger than its buffer stays in flight.
    let payload = fixture.file("payload", "x".repeat(1_000_000));
    let id = fixture.enqueue_one(&["--event-type", "e", "--payload-file", &payload]);
    let _relay = fixture.start(&words(&format!("{RELAY} --publish-timeout 1m")));
    fixture.wait_for_status("leased", |status| status["lanes"]["leased"] != 0);
    let result = run(&fixture, &format!("cancel {id} {UNKNOWN_ID} --json"));
    assert!(result.code == 1 && result.stderr.contains("in flight"), "{result:?}");
    let mut report = json_lines(&result.stdout).remove(0);
    assert!(report["warnings"].take()[0].as_str().unwrap().contains("in flight"));
    let expected = json!({
        "action": "cancel", "dry_run": false, "matched": 1, "changed": 1, "dead": 0, "may_be_in_flight": 1,
        "skipped": [{ "id": UNKNOWN_ID, "state": null, "reason": "was not found" }],
        "warnings": null, "limit_reached": false, "complete": true, "locked": 0,
    });
    assert_eq!(report, expected);
}

#[test]
fn a_failed_batch_reports_what_was_changed_before_it() {
    let db = super::doctor::sqlite();
    every_state(&db);
    db.sql("CREATE TRIGGER keep BEFORE DELETE ON outbox WHEN OLD.event_type = 'bad.b' BEGIN SELECT RAISE(ABORT, 'audited'); END");
    let result = run(&db, "discard --all --rate 10 --json");
    let report = &json_lines(&result.failed_with(1, &["a trigger refused the change"]).stdout)[0];
    assert_eq!((&report["changed"], &report["complete"]), (&json!(1), &json!(false)));
    assert_eq!(listed(&db, "--state dead"), "bad.b bad.c");
}
