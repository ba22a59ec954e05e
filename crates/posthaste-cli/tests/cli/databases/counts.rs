//! Counts around the cap, in `status` and in the metrics.

use posthaste_test_macros::matrix;
use serde_json::json;

use crate::support::{Fixture, HttpRelay};

fn has_line(text: &str, start: &str) -> bool {
    text.lines().any(|line| (line.split_whitespace().collect::<Vec<_>>().join(" ") + " ").starts_with(start))
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn only_lower_bounds_are_marked_as_capped(fixture: &Fixture) {
    let keyed = json!({ "event_type": "e", "aggregate_type": "t", "aggregate_id": "1" });
    let mut delayed = keyed.clone();
    delayed["delay"] = "1h".into();
    let ready = "{\"event_type\":\"e\"}\n";
    fixture.drain();
    fixture.ok(&["pause", "default"]);
    fixture.enqueue(&format!("{delayed}\n{}{}", format!("{keyed}\n").repeat(25), ready.repeat(10_000)));

    let status = fixture.status();
    assert_eq!([&status["ready"], &status["waiting"], &status["blocked"]], [10_000, 26, 25]);
    assert_eq!(status["capped"], json!([]));
    let text = fixture.ok(&["status"]);
    assert!(
        has_line(&text, "ready 10000 ") && has_line(&text, "waiting 26 ") && !text.contains('+'),
        "{text}"
    );

    fixture.enqueue(ready);
    let status = fixture.status();
    assert_eq!([&status["ready"], &status["waiting"], &status["cap"]], [10_000, 26, 10_000]);
    assert_eq!(status["capped"], json!(["ready"]));
    let text = fixture.ok(&["status"]);
    assert!(has_line(&text, "ready 10000+ ") && has_line(&text, "waiting 26 "), "{text}");
    assert!(text.contains("--exact"), "{text}");

    let relay = HttpRelay::start(fixture, &[]);
    relay.until_metric("posthaste_messages{state=\"ready\"}", 10_000.0);
    relay.until_metric("posthaste_messages_capped{state=\"ready\"}", 1.0);
    relay.until_metric("posthaste_messages_capped{state=\"waiting\"}", 0.0);
}
