//! `enqueue`: messages are published byte for byte as they were enqueued.

use posthaste_test_macros::{matrix, slow_repeat};
use serde_json::{Value, json};

use crate::support::{Fixture, json_lines, through_branches};

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(through_branches)]
fn every_message_field_round_trips(fixture: &Fixture) {
    let id = fixture.enqueue_one(&[
        "--event-type",
        "order.created",
        "--aggregate",
        "order/7/a",
        "--payload",
        "{\"total\": 1.0}",
        "--content-type",
        "application/json",
        "--header",
        "tenant=acme",
        "--header",
        "sum=a=b",
        "--idempotency-key",
        "key-1",
    ]);
    let mut lines = fixture.drain();
    let enqueued_at = lines[0]["enqueued_at"].take();
    assert_eq!(
        lines,
        [json!({
            "id": id,
            "idempotency_key": "key-1",
            "event_type": "order.created",
            "aggregate_type": "order",
            "aggregate_id": "7/a",
            "content_type": "application/json",
            "headers": { "tenant": "acme", "sum": "a=b" },
            "attempt": 1,
            "enqueued_at": null,
            "payload": "{\"total\": 1.0}",
        })]
    );
    let enqueued_at = enqueued_at.as_str().unwrap();
    assert_eq!((enqueued_at.len(), &enqueued_at[23..]), (24, "Z"), "{enqueued_at}");
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
#[slow_repeat(through_branches)]
fn absent_fields_are_null_and_a_tombstone_has_no_payload(fixture: &Fixture) {
    let id = fixture.enqueue_one(&["--event-type", "user.deleted"]);
    let mut lines = fixture.drain();
    lines[0]["enqueued_at"].take();
    assert_eq!(
        lines,
        [json!({
            "id": id,
            "idempotency_key": null,
            "event_type": "user.deleted",
            "aggregate_type": null,
            "aggregate_id": null,
            "content_type": null,
            "headers": {},
            "attempt": 1,
            "enqueued_at": null,
        })]
    );
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn an_empty_payload_is_not_a_tombstone(fixture: &Fixture) {
    fixture.enqueue_one(&["--event-type", "e", "--payload", ""]);
    assert_eq!(fixture.drain()[0]["payload"], "");
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(through_branches)]
fn payloads_are_read_from_files_and_stdin_byte_for_byte(fixture: &Fixture) {
    let file = fixture.file("payload.bin", b"\xff\x00\r\n");
    fixture.enqueue_one(&["--event-type", "file", "--payload-file", &file]);
    fixture
        .run_with_input(&["enqueue", "--event-type", "stdin", "--payload-file", "-"], "a\n\u{2028}é\0")
        .succeeded();
    let lines = fixture.drain_by_event_type();
    assert_eq!(lines[0]["payload_base64"], "/wANCg==");
    assert_eq!(lines[0].get("payload"), None);
    assert_eq!(lines[1]["payload"], "a\n\u{2028}é\0");
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn headers_are_read_from_a_file(fixture: &Fixture) {
    let file = fixture.file("headers.json", r#"{"a": "1", "b": ""}"#);
    fixture.enqueue_one(&["--event-type", "e", "--headers-file", &file, "--header", "c=3"]);
    assert_eq!(fixture.drain()[0]["headers"], json!({ "a": "1", "b": "", "c": "3" }));
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn a_duplicate_explicit_id_is_refused(fixture: &Fixture) {
    let id = "01890a5d-ac96-774b-bcce-b302099a8057";
    assert_eq!(fixture.enqueue_one(&["--event-type", "e", "--id", id]), id);
    fixture.run(&["enqueue", "--event-type", "e", "--id", id]).failed_with(1, &[id]);
    assert_eq!(fixture.drain().len(), 1);
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn a_duplicate_idempotency_key_is_refused(fixture: &Fixture) {
    let first = ["enqueue", "--event-type", "e", "--idempotency-key", "k"];
    fixture.ok(&first);
    fixture.run(&first).failed_with(1, &["hint: the message was enqueued before"]);
    assert_eq!(fixture.drain().len(), 1);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn duplicates_can_be_skipped(fixture: &Fixture) {
    let id = fixture.enqueue_one(&["--event-type", "a", "--idempotency-key", "old"]);
    let lines = [
        json!({ "event_type": "b", "idempotency_key": "new" }),
        json!({ "event_type": "key in the table", "idempotency_key": "old" }),
        json!({ "event_type": "key in the input", "idempotency_key": "new" }),
        json!({ "event_type": "id in the table", "idempotency_key": "unused", "id": id }),
        json!({ "event_type": "c", "idempotency_key": "unused" }),
    ];
    let input = lines.map(|line| line.to_string()).join("\n");
    for (enqueued, skipped) in [("2\n", "skipped 3 duplicates"), ("0\n", "skipped 5 duplicates")] {
        let result = fixture.run_with_input(&["enqueue", "--ndjson", "-", "--skip-duplicates"], &input);
        assert!(result.stderr.contains(skipped), "{result:?}");
        assert_eq!(result.succeeded(), enqueued);
    }
    assert_eq!(
        fixture.enqueue_one(&["--event-type", "d", "--idempotency-key", "old", "--skip-duplicates"]),
        ""
    );
    let stored: Vec<_> = fixture.list(&[]).iter().map(|line| line["event_type"].clone()).collect();
    assert_eq!(stored, ["a", "b", "c"]);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
#[slow_repeat(through_branches)]
fn a_delayed_message_waits(fixture: &Fixture) {
    fixture.enqueue_one(&["--event-type", "late", "--delay", "1h"]);
    fixture.enqueue("{\"event_type\":\"later\",\"delay\":7200}\n");
    fixture.enqueue_one(&["--event-type", "now"]);
    let published: Vec<_> = fixture.drain().iter().map(|line| line["event_type"].clone()).collect();
    assert_eq!(published, ["now"]);
    assert_eq!(fixture.status()["waiting"], 2);
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[slow_repeat(through_branches)]
fn ndjson_keeps_bytes_and_order(fixture: &Fixture) {
    let payloads = [
        (r#"{"b": 1.0,  "a":1e5, "a":2,"é":"\/\u00e9"}"#, None),
        ("[ 1 , 2 ]", None),
        (r#""text with \"quotes\", \n and \u00e9""#, Some("text with \"quotes\", \n and é")),
        (r#""""#, Some("")),
    ];
    let lines: String = payloads
        .iter()
        .map(|(json, _)| {
            format!(r#"{{"event_type":"e","aggregate_type":"t","aggregate_id":"1","payload": {json} }}"#)
                + "\n"
        })
        .collect();
    let result = fixture.run_with_input(&["enqueue", "--ndjson", "-"], format!("\n{lines}\r\n"));
    assert_eq!(result.succeeded(), "4\n");
    let published = fixture.drain();
    assert_eq!(published.len(), payloads.len());
    for ((json, text), line) in payloads.iter().zip(&published) {
        assert_eq!(line["payload"], text.unwrap_or(json));
        let content_type = if text.is_some() { Value::Null } else { json!("application/json") };
        assert_eq!(line["content_type"], content_type);
    }
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn ndjson_accepts_a_file_and_empty_input(fixture: &Fixture) {
    let file = fixture.file("messages.ndjson", "{\"event_type\":\"a\"}\n{\"event_type\":\"b\"}");
    assert_eq!(fixture.ok(&["enqueue", "--ndjson", &file]), "2\n");
    assert_eq!(fixture.run_with_input(&["enqueue", "--ndjson", "-"], "").succeeded(), "0\n");
    assert_eq!(fixture.drain().len(), 2);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn many_lines_are_enqueued_in_bounded_time(fixture: &Fixture) {
    let lines = "{\"event_type\":\"e\",\"payload\":{\"a\":1}}\n".repeat(20_000);
    assert_eq!(fixture.run_with_input(&["enqueue", "--ndjson", "-"], lines).succeeded(), "20000\n");
    assert_eq!(fixture.status()["ready"], 10_000, "counts are capped");
    let exact: Value = serde_json::from_str(&fixture.ok(&["status", "--json", "--exact"])).unwrap();
    assert_eq!(exact["ready"], 20_000);
    assert_eq!(json_lines(&fixture.ok(&["relay", "--to=stdout", "--drain", "-q"])).len(), 20_000);
}
