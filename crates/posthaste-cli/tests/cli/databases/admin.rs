//! `status`, `list`, `show`, `redrive`, `discard`, `purge`.

use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use crate::support::Fixture;

/// Creates three dead messages (two event types), and one that is published, one ready and one waiting.
fn seed_states(fixture: &Fixture) {
    fixture.enqueue(concat!(
        r#"{"event_type":"bad.order","aggregate_type":"order","aggregate_id":"1","payload":{"n": 1}}"#,
        "\n",
        r#"{"event_type":"bad.order","aggregate_type":"order","aggregate_id":"2","payload":"two"}"#,
        "\n",
        r#"{"event_type":"bad.user","payload_base64":"AP8="}"#,
        "\n",
        r#"{"event_type":"good"}"#,
        "\n",
    ));
    fixture.dead_letter_bad_messages();
    fixture.enqueue_one(&["--event-type", "ready.order"]);
    fixture.enqueue_one(&["--event-type", "late.order", "--delay", "1h"]);
}

fn ids(lines: &[Value]) -> Vec<String> {
    lines.iter().map(|line| line["id"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn status_of_an_empty_outbox_reports_zeros() {
    let status = Fixture::new().status();
    let expected = json!({
        "ready": 0,
        "waiting": 0,
        "blocked": 0,
        "dead": 0,
        "oldest_ready_age_seconds": 0.0,
        "lag_seconds": 0.0,
        "lag_capped": false,
        "capped": [],
        "cap": 10_000,
        "lanes": { "total": status["lanes"]["total"], "leased": 0 },
        "relays": [],
        "destinations": [],
        "unrouted": 0,
        "in_flight": 0,
        "published": 0,
        "published_capped": false,
        "unsettled": [],
        "failed": 0,
        "failed_capped": false,
        "failed_groups": [],
    });
    assert_eq!(status, expected);
    assert!(status["lanes"]["total"].as_u64().unwrap() >= 1);
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn status_counts_each_state(fixture: &Fixture) {
    seed_states(fixture);
    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "cart/1", "--delay", "1h"]);
    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "cart/1"]);
    let status = fixture.status();
    let counts: Vec<_> =
        ["ready", "waiting", "blocked", "dead"].iter().map(|name| status[name].clone()).collect();
    assert_eq!(counts, [1, 3, 1, 3]);
    assert!(status["oldest_ready_age_seconds"].as_f64().unwrap() >= 0.0);
    let exact: Value = serde_json::from_str(&fixture.ok(&["status", "--json", "--exact"])).unwrap();
    assert_eq!(exact["cap"], Value::Null);
    let text = fixture.ok(&["status"]);
    for part in ["ready", "waiting", "1 of them blocked", "dead", "list --state dead", "no relay is running"]
    {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn list_filters_by_state_and_event_type_oldest_first(fixture: &Fixture) {
    seed_states(fixture);
    let types = |arguments: &[&str]| -> Vec<Value> {
        fixture.list(arguments).iter().map(|line| line["event_type"].clone()).collect()
    };
    assert_eq!(types(&["--state", "dead"]), ["bad.order", "bad.order", "bad.user"]);
    assert_eq!(types(&["--state", "ready"]), ["ready.order"]);
    assert_eq!(types(&["--state", "waiting"]), ["late.order"]);
    assert_eq!(types(&["--state", "processed"]), ["good"]);
    assert_eq!(
        types(&["--event-type", "*.order", "--limit", "3"]),
        ["bad.order", "bad.order", "ready.order"]
    );
    assert_eq!(types(&["--event-type", "bad.?ser"]), ["bad.user"]);
    assert_eq!(types(&["--event-type", "nothing"]), Vec::<Value>::new());
    assert_eq!(fixture.ok(&["list", "--event-type", "nothing"]), "no messages\n");
    let text = fixture.ok(&["list"]);
    assert!(text.contains("order/1") && text.contains("refused by the test"), "{text}");
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn list_json_has_every_field(fixture: &Fixture) {
    seed_states(fixture);
    let mut dead = fixture.list(&["--state", "dead", "--limit", "1"]);
    for name in ["id", "enqueued_at", "settled_at"] {
        assert!(dead[0][name].take().is_string(), "{name}");
    }
    assert_eq!(
        dead,
        [json!({
            "id": null,
            "state": "dead",
            "event_type": "bad.order",
            "aggregate_type": "order",
            "aggregate_id": "1",
            "attempts": 1,
            "enqueued_at": null,
            "next_attempt_at": null,
            "settled_at": null,
            "last_error": "refused by the test",
            "idempotency_key": null,
        })]
    );
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn show_prints_the_payload_and_the_blocker(fixture: &Fixture) {
    seed_states(fixture);
    let dead = ids(&fixture.list(&["--state", "dead"]));
    assert_eq!(fixture.show(&dead[0])["payload"], "{\"n\": 1}");
    assert_eq!(fixture.show(&dead[2])["payload_base64"], "AP8=");
    let first = fixture.enqueue_one(&["--event-type", "e", "--aggregate", "cart/1", "--delay", "1h"]);
    let second = fixture.enqueue_one(&["--event-type", "e", "--aggregate", "cart/1", "--header", "a=b"]);
    let shown = fixture.show(&second);
    assert_eq!(shown["state"], "waiting");
    assert_eq!(shown["blocked_by"], first.as_str());
    assert_eq!(shown["headers"], json!({ "a": "b" }));
    assert_eq!((shown.get("payload"), shown.get("payload_base64")), (None, None));
    let text = fixture.ok(&["show", &second]);
    assert!(text.contains(&format!("{first}, an earlier message")) && text.contains("tombstone"), "{text}");
    let text = fixture.ok(&["show", &dead[1]]);
    assert!(text.contains("3 bytes:") && text.contains("\ntwo\n"), "{text}");
    let unknown_id = "01890a5d-ac96-774b-bcce-b302099a8057";
    fixture.run(&["show", unknown_id]).failed_with(1, &["there is no message", "hint: "]);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn redrive_by_id_reports_messages_that_are_not_dead(fixture: &Fixture) {
    seed_states(fixture);
    let dead = ids(&fixture.list(&["--state", "dead"]));
    let ready = ids(&fixture.list(&["--state", "ready"])).remove(0);
    let unknown_id = "01890a5d-ac96-774b-bcce-b302099a8057";
    let dry = fixture.run(&["redrive", "--dry-run", &dead[0], &dead[0], &ready]);
    assert_eq!((dry.code, dry.stdout.as_str()), (1, "would redrive 1 message\n"));
    assert_eq!(fixture.status()["dead"], 3);
    let result = fixture.run(&["redrive", &dead[0], &ready, unknown_id, &dead[1]]);
    assert_eq!((result.code, result.stdout.as_str()), (1, "redriven 2 messages\n"), "{result:?}");
    assert!(result.stderr.contains(&format!("{ready} is ready, not dead")), "{result:?}");
    assert!(result.stderr.contains(&format!("{unknown_id} was not found")), "{result:?}");
    let shown = fixture.show(&dead[0]);
    assert_eq!((&shown["state"], &shown["attempts"]), (&json!("ready"), &json!(0)));
    assert_eq!(fixture.ok(&["redrive", &dead[2]]), "redriven 1 message\n");
    assert_eq!(fixture.drain().len(), 4);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn redrive_by_event_type_and_all(fixture: &Fixture) {
    seed_states(fixture);
    assert_eq!(
        fixture.ok(&["redrive", "--event-type", "*.order", "--dry-run"]),
        "would redrive 2 messages\n"
    );
    assert_eq!(fixture.ok(&["redrive", "--event-type", "*.order"]), "redriven 2 messages\n");
    assert_eq!(fixture.status()["dead"], 1);
    assert_eq!(fixture.ok(&["redrive", "--all"]), "redriven 1 message\n");
    assert_eq!(fixture.ok(&["redrive", "--all"]), "redriven 0 messages\n");
    assert_eq!(fixture.status()["dead"], 0);
    assert_eq!(fixture.drain().len(), 4);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn redrive_in_steps_takes_each_message_once(fixture: &Fixture) {
    fixture.enqueue(&"{\"event_type\":\"bad\"}\n".repeat(2_500));
    fixture.dead_letter_bad_messages();
    assert_eq!(fixture.ok(&["redrive", "--all", "--rate", "1000000"]), "redriven 2500 messages\n");
    fixture.dead_letter_bad_messages();
    assert_eq!(fixture.ok(&["redrive", "--all"]), "redriven 2500 messages\n");
    assert_eq!(fixture.drain().len(), 2_500);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn redrive_can_be_stopped_and_run_again(fixture: &Fixture) {
    fixture.enqueue(&"{\"event_type\":\"bad\"}\n".repeat(50));
    fixture.dead_letter_bad_messages();
    let running = fixture.start(&["redrive", "--all", "--rate", "1"]);
    fixture.wait_for_status("partly redriven", |status| status["ready"].as_u64() > Some(0));
    running.signal("INT");
    let (code, stdout, stderr) = running.end();
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stdout.starts_with("redriven ") && stderr.contains("stopped after"), "{stdout}{stderr}");
    fixture.ok(&["redrive", "--all"]);
    let published = fixture.drain();
    assert_eq!(ids(&published).iter().collect::<std::collections::BTreeSet<_>>().len(), 50);
    assert_eq!(published.len(), 50);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn discard_deletes_dead_messages_only(fixture: &Fixture) {
    seed_states(fixture);
    let dead = ids(&fixture.list(&["--state", "dead"]));
    let ready = ids(&fixture.list(&["--state", "ready"])).remove(0);
    let result = fixture.run(&["discard", &dead[0], &ready]);
    assert_eq!((result.code, result.stdout.as_str()), (1, "discarded 1 message\n"), "{result:?}");
    fixture.run(&["show", &dead[0]]).failed_with(1, &["there is no message"]);
    assert_eq!(fixture.ok(&["discard", "--event-type", "bad.*", "--dry-run"]), "would discard 2 messages\n");
    assert_eq!(fixture.ok(&["discard", "--event-type", "bad.u*"]), "discarded 1 message\n");
    assert_eq!(fixture.ok(&["discard", "--all-dead"]), "discarded 1 message\n");
    assert_eq!(fixture.status()["dead"], 0);
    assert_eq!(fixture.drain().len(), 1, "the ready message is kept");
}

#[test]
fn purge_deletes_old_settled_messages() {
    let fixture = Fixture::new();
    seed_states(&fixture);
    assert_eq!(fixture.ok(&["purge", "--older-than", "1d"]), "purged 0 messages\n");
    let database = rusqlite::Connection::open(fixture.database()).unwrap();
    let backdate = "UPDATE outbox SET status_at = status_at - 30 * 24 * 3600 * 1000 WHERE status <> 0";
    database.execute_batch(backdate).unwrap();
    assert_eq!(fixture.ok(&["purge", "--older-than", "7d"]), "purged 1 message\n");
    let text = fixture.ok(&["purge", "--older-than", "7d", "--include-dead", "--limit", "2"]);
    assert_eq!(text, "purged 2 messages (2 dead)\nthe limit was reached; there may be more\n");
    assert_eq!(fixture.ok(&["purge", "--older-than", "7d", "--include-dead"]), "purged 1 message (1 dead)\n");
    assert_eq!((&fixture.status()["ready"], &fixture.status()["waiting"]), (&json!(1), &json!(1)));
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb), fixture = lean)]
fn a_redrive_preview_names_keys_that_have_gone_on(fixture: &Fixture) {
    for (event_type, key) in [("bad", "order/1"), ("e", "order/1"), ("e", "order/2"), ("bad", "order/2")] {
        fixture.enqueue_one(&["--event-type", event_type, "--aggregate", key]);
    }
    fixture.dead_letter_bad_messages();
    let preview = |filter| format!("{:?}", fixture.run(&["redrive", filter, "--dry-run"]));

    for addition in ["time-index", "aggregate-index"] {
        fixture.ok(&["migrate", "--add", addition]);
        let all = preview("--all");
        assert!(
            all.contains("later messages of 1 key have been published, such as those of order/1"),
            "{all}"
        );
        assert!(!preview("--aggregate=order/2").contains("later messages"));
    }

    fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/2"]);
    crate::support::through_branches(|| assert_eq!(fixture.drain().len(), 1));
    assert!(preview("--aggregate=order/2").contains("later messages of 1 key"));
}
