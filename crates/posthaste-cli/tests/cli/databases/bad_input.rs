//! Invalid input leaves every kind of database unchanged.

use posthaste_test_macros::matrix;

use crate::support::Fixture;

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn an_invalid_line_is_reported_and_nothing_is_enqueued(fixture: &Fixture) {
    let good = "{\"event_type\":\"e\"}\n";
    let bad = [
        "{",
        "7",
        "[]",
        "{\"event_type\":\"e\",\"typo\":1}",
        "{\"event_type\":\"\"}",
        "{\"event_type\":\"e\",\"payload\":7}",
        "{\"event_type\":\"e\",\"payload\":\"x\",\"payload_base64\":\"AA==\"}",
        "{\"event_type\":\"e\",\"payload_base64\":\"!\"}",
        "{\"event_type\":\"e\",\"headers\":{\"a\":1}}",
        "{\"event_type\":\"e\",\"delay\":-1}",
        "{\"event_type\":\"e\",\"delay\":\"soon\"}",
        "{\"event_type\":\"e\",\"id\":\"7\"}",
        "{\"event_type\":\"e\",\"content_type\":\"application/json\",\"payload\":\"{\"}",
    ];
    for line in bad {
        let input = format!("{}{line}\n{good}", good.repeat(6));
        let result = fixture.run_with_input(&["enqueue", "--ndjson", "-"], &input);
        result.failed_with(2, &["line 7: "]);
        let file = fixture.file("messages.ndjson", &input);
        fixture.run(&["enqueue", "--ndjson", &file]).failed_with(2, &["line 7: "]);
    }
    let not_utf8 = [good.repeat(6).as_bytes(), b"{\"event_type\":\"\xff\"}\n"].concat();
    fixture.run_with_input(&["enqueue", "--ndjson", "-"], not_utf8).failed_with(2, &["line 7: "]);
    assert_eq!(fixture.status()["ready"], 0);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_duplicate_in_ndjson_is_named_and_nothing_is_enqueued(fixture: &Fixture) {
    let id = fixture.enqueue_one(&["--event-type", "e", "--idempotency-key", "k"]);
    let lines = [
        r#"{"event_type":"e","idempotency_key":"k"}"#.to_owned(),
        format!(r#"{{"event_type":"e","id":"{id}"}}"#),
    ];
    for line in lines {
        let input = format!("{{\"event_type\":\"e\"}}\n\n{line}\n{{\"event_type\":\"e\"}}\n");
        fixture
            .run_with_input(&["enqueue", "--ndjson", "-"], input)
            .failed_with(1, &["line 3: ", "nothing was enqueued", "--skip-duplicates"]);
    }
    assert_eq!(fixture.status()["ready"], 1);
}
