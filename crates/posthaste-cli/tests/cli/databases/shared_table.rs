//! Relays that serve different destinations of one table, and paused destinations.

use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use crate::support::{Fixture, HttpRelay, until_some};

const FILE: &str = r#"
[destinations.audit]
to = "null"

[destinations.rabbit]
to = "null"

[[routes]]
event_type = "audit.*"
to = "audit"

[[routes]]
event_type = "order.*"
to = "rabbit"
"#;

const ORDERS: &str = "posthaste_published_total{destination=\"rabbit\",event_type=\"order.a\"}";
const AUDITS: &str = "posthaste_published_total{destination=\"audit\",event_type=\"audit.a\"}";

/// Starts a relay with the `--serve` options in `serve`. Without any, it serves all destinations.
fn serve(fixture: &Fixture, serve: &[&str]) -> HttpRelay {
    let file = fixture.file("posthaste.toml", FILE);
    let options =
        ["relay", "--config", &file, "--http", "127.0.0.1:0", "--idle-poll", "20ms", "--count-every", "20ms"];
    HttpRelay::new(fixture.start(&[&options[..], serve].concat()))
}

fn stop(relay: HttpRelay) {
    relay.process.signal("TERM");
    assert_eq!(relay.process.end().0, Some(0));
}

/// Enqueues one message per key for each destination.
fn enqueue(fixture: &Fixture, keys: usize) {
    let line = |key: usize, event_type: &str| {
        format!(
            "{}\n",
            json!({"event_type": event_type, "aggregate_type": "order", "aggregate_id": key.to_string()})
        )
    };
    fixture.enqueue(&(0..keys).map(|key| line(key, "order.a") + &line(key, "audit.a")).collect::<String>());
}

/// A destination's entry in `status`.
fn destination(fixture: &Fixture, name: &str) -> Value {
    let status = fixture.status();
    let mut all = status["destinations"].as_array().unwrap().iter();
    all.find(|destination| destination["name"] == name).unwrap().clone()
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn relays_that_serve_different_destinations_share_the_lanes(fixture: &Fixture) {
    let (audit, rabbit) = (serve(fixture, &["--serve", "audit"]), serve(fixture, &["--serve", "rabbit"]));
    enqueue(fixture, 50);
    rabbit.until_metric(ORDERS, 50.0);
    audit.until_metric(AUDITS, 50.0);
    fixture.enqueue_one(&["--event-type", "unknown"]);
    rabbit.until_metric("posthaste_unrouted", 1.0);
    fixture.wait_for_status("one message without a route", |status| status["unrouted"] == 1);
    let status = fixture.status();
    for name in ["audit", "rabbit"] {
        let lanes = &status["lanes"]["total"];
        let found = destination(fixture, name);
        let shown = ["name", "paused_for_seconds", "relays", "lanes"].map(|field| &found[field]);
        assert_eq!(json!(shown), json!([name, null, 1, lanes]));
    }
    let served: Vec<_> =
        status["relays"].as_array().unwrap().iter().map(|relay| &relay["destinations"]).collect();
    assert!(served.contains(&&json!(["audit"])) && served.contains(&&json!(["rabbit"])), "{served:?}");
    // Each sweep counts unrouted messages again, so the count can be briefly wrong.
    let text = until_some("the count", || {
        let is_count = |line: &str| line.split_whitespace().take(2).eq(["unrouted", "1"]);
        Some(fixture.ok(&["status"])).filter(|text| text.lines().any(is_count))
    });
    assert!(text.contains("audit"), "{text}");
    stop(audit);
    stop(rabbit);
    assert_eq!(fixture.list(&["--state", "ready"]).len(), 1);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_paused_destination_receives_nothing_until_it_is_resumed(fixture: &Fixture) {
    fixture
        .run(&["pause", "audit"])
        .failed_with(2, &["unknown destination \"audit\"; no relay has registered a destination yet"]);
    let both = serve(fixture, &[]);
    both.until_ready();
    fixture.run(&["pause", "adit"]).failed_with(2, &["\"adit\"", "known destinations: audit, rabbit"]);
    assert_eq!(fixture.ok(&["pause", "audit"]), "paused audit\n");
    assert_eq!(fixture.ok(&["pause", "audit"]), "audit was already paused\n");
    both.until_metric("posthaste_destination_state{destination=\"audit\",state=\"paused\"}", 1.0);
    both.until_metric("posthaste_destination_paused{destination=\"audit\"}", 1.0);
    fixture.enqueue(&"{\"event_type\":\"audit.a\"}\n{\"event_type\":\"order.a\"}\n".repeat(20));
    both.until_metric(ORDERS, 20.0);
    both.until_ready();
    assert_eq!(both.readiness().1["destinations"][0]["state"], "paused");
    stop(both);
    // The pause also applies to a relay that starts later.
    fixture.enqueue(&"{\"event_type\":\"order.a\"}\n".repeat(5));
    let both = serve(fixture, &[]);
    both.until_metric(ORDERS, 5.0);
    fixture.wait_for_status("settled", |status| status["ready"] == 20);
    assert!(destination(fixture, "audit")["paused_for_seconds"].is_number());
    assert!(fixture.ok(&["status"]).contains("paused for"));
    let left = fixture.list(&["--state", "ready"]);
    assert_eq!(left.len(), 20);
    assert!(left.iter().all(|message| message["attempts"] == 0), "{left:?}");
    assert_eq!(fixture.ok(&["resume", "audit"]), "resumed audit\n");
    both.until_metric(AUDITS, 20.0);
    assert_eq!(fixture.ok(&["resume", "audit"]), "audit was not paused\n");
    stop(both);
}

/// A relay without routes has the destination `default`.
#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn the_only_destination_can_be_paused(fixture: &Fixture) {
    assert!(fixture.drain().is_empty());
    assert_eq!(fixture.ok(&["pause", "default"]), "paused default\n");
    fixture.enqueue_one(&["--event-type", "order.a"]);
    assert!(fixture.drain().is_empty(), "a drain of a paused destination exits");
    assert_eq!(fixture.ok(&["resume", "default"]), "resumed default\n");
    assert_eq!(fixture.drain().len(), 1);
}

#[test]
fn the_destination_name_default_is_reserved() {
    let fixture = Fixture::new();
    let file = fixture.file("posthaste.toml", "[destinations.default]\nto = \"null\"\n");
    fixture.run(&["relay", "--drain", "--config", &file]).failed_with(2, &["line 2", "choose another name"]);
}
