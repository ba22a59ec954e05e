//! `enqueue`: what does not depend on the database.

use serde_json::{Value, json};

use crate::support::Fixture;

#[test]
fn ndjson_accepts_integer_ids_and_a_zero_delay() {
    let fixture = Fixture::new();
    let ids = ["7", "-7", "123456789012345678901234567890"];
    for (id, delay) in ids.into_iter().zip(["0", "0.0", r#""0s""#]) {
        fixture.enqueue(&format!(
            r#"{{"event_type":"e","aggregate_type":"t","aggregate_id": {id} ,"idempotency_key":{id},"delay":{delay}}}"#
        ));
    }
    let ready: Vec<_> =
        fixture.list(&["--state", "ready"]).iter().map(|line| line["aggregate_id"].clone()).collect();
    assert_eq!(ready, ids);
}

#[test]
fn an_ndjson_error_names_its_field() {
    let fixture = Fixture::new();
    let fields = "event_type aggregate_type aggregate_id payload payload_base64 content_type headers idempotency_key delay id";
    for field in fields.split(' ') {
        for value in [json!(true), json!(-1.5)] {
            let mut line = json!({ "event_type": "e" });
            line[field] = value;
            fixture
                .run_with_input(&["enqueue", "--ndjson", "-"], line.to_string())
                .failed_with(2, &[&format!("line 1: {field}")]);
        }
    }
}

#[test]
fn relay_output_can_be_enqueued_again() {
    let fixture = Fixture::new();
    fixture.enqueue(concat!(
        r#"{"event_type":"a","aggregate_type":"t","aggregate_id":"1","payload":{"x": 1}}"#,
        "\n",
        r#"{"event_type":"b","payload_base64":"AP8=","headers":{"k":"v"}}"#,
        "\n"
    ));
    let first = fixture.drain_by_event_type();
    let mut lines = String::new();
    for line in &first {
        lines.push_str(&line.to_string());
        lines.push('\n');
    }
    let other = Fixture::new();
    other.enqueue(&lines);
    let without_time = |mut lines: Vec<Value>| {
        for line in &mut lines {
            line["enqueued_at"].take();
        }
        lines
    };
    assert_eq!(without_time(other.drain_by_event_type()), without_time(first));
}

#[test]
fn a_row_inserted_by_another_program_is_a_valid_message() {
    let fixture = Fixture::new();
    let database = rusqlite::Connection::open(fixture.database()).unwrap();
    database
        .execute_batch(
            "INSERT INTO outbox (event_type, payload) VALUES ('text', '{\"a\": 1}');
             INSERT INTO outbox (event_type, payload) VALUES ('blob', x'ff00');
             INSERT INTO outbox (event_type) VALUES ('tombstone');",
        )
        .unwrap();
    let lines = fixture.drain_by_event_type();
    assert_eq!(lines[0]["payload_base64"], "/wA=");
    assert_eq!(lines[1]["payload"], "{\"a\": 1}");
    assert_eq!((lines[2].get("payload"), lines[2].get("payload_base64")), (None, None));
    let ids: Vec<_> = fixture.list(&[]).iter().map(|line| line["id"].as_str().unwrap().to_owned()).collect();
    for id in ids {
        assert_eq!(fixture.show(&id)["state"], "processed");
    }
}
