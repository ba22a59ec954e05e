//! Consumers can tell the messages of different outboxes apart.

use posthaste_test_support::Receiver;

use crate::support::Fixture;

const PAID: &str = r#"{"event_type":"paid","idempotency_key":"paid-1"}"#;

/// The outboxes `a_outbox` and `b_outbox`, which both have these messages.
pub(crate) fn tenants(lines: &str) -> Fixture {
    let fixture = Fixture::bare();
    for table in ["--table=a_outbox", "--table=b_outbox"] {
        fixture.ok(&["migrate", table]);
        fixture.run_with_input(&["enqueue", "--ndjson=-", table], lines).succeeded();
    }
    fixture
}

pub(crate) fn drain(fixture: &Fixture, url: &str, arguments: &[&str]) {
    fixture
        .ok(&[&["relay", "--drain", "--lease=5m", "--publish-timeout=2m", "--to", url], arguments].concat());
}

/// For each request that a drain makes, the values of some headers. They are sorted.
fn received(lines: &str, arguments: &[&str], names: &[&str]) -> Vec<String> {
    let receiver = Receiver::new();
    drain(&tenants(lines), &receiver.url("/"), arguments);
    let mut values = Vec::new();
    for request in receiver.requests() {
        let value = |name: &&str| request.headers.get(*name).map_or("-", String::as_str);
        values.push(names.iter().map(value).collect::<Vec<_>>().join(" "));
    }
    values.sort();
    values
}

#[test]
fn only_a_relay_with_several_outboxes_names_them() {
    let own = r#"{"event_type":"paid","idempotency_key":"k","headers":{"X-Outbox-Name":"own"}}"#;
    for (lines, arguments, expected) in [
        (PAID, &["--outboxes=*_outbox"][..], &["a_outbox a_outbox:paid-1", "b_outbox b_outbox:paid-1"][..]),
        (PAID, &["--outboxes=a_*"], &["a_outbox a_outbox:paid-1"]),
        (PAID, &["--outboxes=*_outbox", "--outbox=b_outbox"], &["b_outbox b_outbox:paid-1"]),
        (PAID, &["--outboxes=a_*", "--set=message_id={message_id}"], &["a_outbox paid-1"]),
        (PAID, &["--table=a_outbox"], &["- paid-1"]),
        (PAID, &["--outboxes=a_*", "--set=headers.x-outbox-name=set"], &["set a_outbox:paid-1"]),
        (own, &["--outboxes=a_*"], &["own a_outbox:k"]),
        (own, &["--table=a_outbox"], &["own k"]),
    ] {
        assert_eq!(received(lines, arguments, &["x-outbox-name", "webhook-id"]), expected, "{arguments:?}");
    }
}

#[test]
fn templates_set_the_published_id_and_header_values() {
    let arguments = [
        "--outboxes=*_outbox",
        "--set=message_id={message_id}/{outbox}",
        r#"--set=headers.tenant={"name":"{outbox}"}"#,
        "--set=headers.text={{outbox}}{unknown}{",
    ];
    let expected =
        |name| format!(r#"paid-1/{name} paid-1/{name} {{"name":"{name}"}} {{{{outbox}}}}{{unknown}}{{"#);
    let names = ["webhook-id", "x-outbox-message-id", "tenant", "text"];
    assert_eq!(received(PAID, &arguments, &names), ["a_outbox", "b_outbox"].map(expected));
    Fixture::new()
        .run(&["config", "check", "--to=http://127.0.0.1/", "--set=message_id={outbox}"])
        .failed_with(2, &["message_id must contain"]);
}

#[test]
fn a_batch_names_its_outbox_and_ends_where_a_configured_header_changes() {
    let line = |(key, event_type)| {
        format!(
            r#"{{"event_type":"{event_type}","aggregate_type":"t","aggregate_id":"1","idempotency_key":"{key}"}}"#
        )
    };
    let lines = [(1, "new"), (2, "new"), (3, "ü\\n")].map(line).join("\n");
    let (fixture, receiver) = (tenants(&lines), Receiver::new());
    let settings = ["--set=batch_size=10", "--set=headers.kind={event_type}"];
    drain(&fixture, &receiver.url("/"), &[&["--outboxes=*_outbox"], &settings[..]].concat());
    let mut seen = Vec::new();
    for request in receiver.requests() {
        let events = request.events();
        assert!(
            events.iter().all(|event| event.attributes["outboxname"] == request.headers["x-outbox-name"])
        );
        let ids: Vec<_> = events.iter().map(|event| event.attributes["id"].as_str().unwrap()).collect();
        seen.push(format!("{} {}", ids.join(" "), request.headers["kind"]));
    }
    seen.sort();
    let expected = [
        "a_outbox:1 a_outbox:2 new",
        "a_outbox:3 %C3%BC%0A",
        "b_outbox:1 b_outbox:2 new",
        "b_outbox:3 %C3%BC%0A",
    ];
    assert_eq!(seen, expected);
}
