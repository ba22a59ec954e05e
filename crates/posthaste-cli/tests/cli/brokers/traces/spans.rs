//! What the spans contain.

use std::collections::BTreeSet;
use std::process::Stdio;

use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use posthaste_test_support::Receiver;
use posthaste_testkit::{Fault, FaultProxy, reserve_port};
use serde_json::json;

use super::collector::{Collector, attribute};
use super::{ENDPOINT, drain};
use crate::faults::rotation::Relay;
use crate::support::{Fixture, Running, numbered_lines, run, until_some};

const TRACE: u128 = 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c;
const PARENT: u64 = 0xb7ad_6b71_6920_3331;

fn traceparent(flags: &str) -> String {
    format!("00-{TRACE:032x}-{PARENT:016x}-{flags}")
}

fn attributes<const N: usize>(span: &Span, keys: [&str; N]) -> [String; N] {
    keys.map(|key| attribute(&span.attributes, key))
}

/// The description of the span's error, if it has one.
fn error(span: &Span) -> Option<&str> {
    span.status.as_ref().filter(|status| status.code() == StatusCode::Error).map(|status| &*status.message)
}

fn assert_no_secret(collector: &Collector) {
    let requests = format!("{:?}", collector.exports());
    assert!(!requests.contains("s3cret"), "{requests}");
}

/// Runs a relay until it has exported a span, and returns the first.
fn first_span(fixture: &Fixture, arguments: &[&str], variables: &[(&str, &str)]) -> Span {
    let collector = Collector::new();
    let mut command = drain(fixture, &collector.url(), arguments);
    command.env("OTEL_BSP_SCHEDULE_DELAY", "0").envs(variables.iter().copied()).stderr(Stdio::piped());
    let _relay = Running::new(command.spawn().unwrap());
    let span = until_some("a span", || collector.spans().into_iter().next());
    assert_no_secret(&collector);
    span
}

#[test]
fn spans_follow_a_url_file() {
    let (fixture, collector, receivers) =
        (Fixture::new(), Collector::new(), [Receiver::new(), Receiver::new()]);
    fixture.file("url", receivers[0].url("/s3cret"));
    let mut relay = Relay::start_with(&fixture, &["--to-file=url"], |command| {
        command.env(ENDPOINT, collector.url()).env("OTEL_BSP_SCHEDULE_DELAY", "0");
    });
    relay.deliver(1);
    fixture.file("url", receivers[1].url("/s3cret"));
    relay.wait_for_reload(1);
    relay.deliver(1);
    let spans = until_some("two spans", || Some(collector.spans()).filter(|spans| spans.len() == 2));
    let names: Vec<_> = spans.into_iter().map(|span| span.name).collect();
    assert_eq!(names, receivers.map(|receiver| format!("publish {}", receiver.address)));
    assert_no_secret(&collector);
}

#[test]
fn a_publish_is_a_child_of_the_producers_span() {
    let (fixture, collector, receiver) = (Fixture::new(), Collector::new(), Receiver::new());
    let headers = json!({ "traceparent": traceparent("01"), "tracestate": "a=1,b=2", "tenant": "s3cret" });
    let message = json!({
        "event_type": "order.paid", "aggregate_type": "order", "aggregate_id": "s3cret", "payload": "s3cret",
        "idempotency_key": "once", "headers": headers,
    });
    fixture.enqueue(&message.to_string());
    let to = format!("http://ann:s3cret@{}/s3cret/{{header.tenant}}?code=s3cret", receiver.address);
    run(drain(&fixture, &collector.url(), &["--quiet", "--to", &to]), b"").succeeded();

    let [span] = &collector.spans()[..] else { panic!("{:?}", collector.spans()) };
    let address = receiver.address.to_string();
    assert_eq!(
        (&span.name, span.kind(), error(span)),
        (&format!("publish {address}"), SpanKind::Client, None)
    );
    let parent = (&TRACE.to_be_bytes()[..], &PARENT.to_be_bytes()[..]);
    assert_eq!((&*span.trace_id, &*span.parent_span_id), parent);
    assert_eq!((&*span.links[0].trace_id, &*span.links[0].span_id), parent);
    assert_eq!(span.trace_state, "a=1,b=2");
    let listed = fixture.list(&["--state=processed"]).remove(0);
    for (key, value) in [
        ("messaging.system", "http"),
        ("messaging.operation.name", "publish"),
        ("messaging.operation.type", "send"),
        ("messaging.destination.name", &address),
        ("messaging.message.id", "once"),
        ("server.address", "127.0.0.1"),
        ("server.port", &receiver.address.port().to_string()),
        ("posthaste.message.id", listed["id"].as_str().unwrap()),
        ("posthaste.message.event_type", "order.paid"),
        ("posthaste.destination.name", "default"),
        ("posthaste.outbox.name", "outbox"),
        ("posthaste.attempt", "1"),
        ("posthaste.batch.size", ""),
        ("error.type", ""),
    ] {
        assert_eq!(attribute(&span.attributes, key), value, "{key}");
    }
    assert_eq!(receiver.requests()[0].headers["traceparent"], traceparent("01"));
    assert_no_secret(&collector);
}

#[test]
fn the_wait_is_measured_from_the_enqueue_and_is_never_negative() {
    let (fixture, collector) = (Fixture::new(), Collector::new());
    let database = rusqlite::Connection::open(fixture.database()).unwrap();
    for (event_type, shift) in [("old", -3_600_000), ("ahead", 3_600_000)] {
        fixture.enqueue_one(&["--event-type", event_type]);
        let update = "UPDATE outbox SET created_at = created_at + ?1 WHERE event_type = ?2";
        database.execute(update, (shift, event_type)).unwrap();
    }
    run(drain(&fixture, &collector.url(), &["--to=null"]), b"").succeeded();
    let spans = collector.spans();
    assert_eq!(spans.len(), 2);
    for span in spans {
        let [event_type, waited] =
            attributes(&span, ["posthaste.message.event_type", "posthaste.outbox.wait_ms"]);
        let (waited, event) = (waited.parse::<u64>().unwrap(), &span.events[0]);
        assert_eq!(waited / 3_600_000, u64::from(event_type == "old"));
        assert_eq!(
            (&*event.name, (span.start_time_unix_nano - event.time_unix_nano) / 1_000_000),
            ("enqueued", waited)
        );
    }
}

#[test]
fn sampling_follows_the_producer_and_a_bad_traceparent_starts_a_trace() {
    let fixture = Fixture::new();
    for (sampler, argument, expected) in [
        ("", "", "invalid:root missing:root sampled:child"),
        ("always_on", "", "invalid:root missing:root sampled:child unsampled:child"),
        ("parentbased_traceidratio", "0", "sampled:child"),
        ("always_off", "", ""),
    ] {
        for (event_type, headers) in [
            ("sampled", json!({ "Traceparent": traceparent("01"), "tracestate": "invalid" })),
            ("unsampled", json!({ "traceparent": traceparent("00") })),
            ("invalid", json!({ "traceparent": "00-abc-def-01" })),
            ("missing", json!({})),
        ] {
            fixture.enqueue(&json!({ "event_type": event_type, "headers": headers }).to_string());
        }
        let collector = Collector::new();
        let mut command = drain(&fixture, &collector.url(), &["--to=null"]);
        command.env("OTEL_TRACES_SAMPLER", sampler).env("OTEL_TRACES_SAMPLER_ARG", argument);
        run(command, b"").succeeded();
        let describe = |span: &Span| {
            let relation = if span.parent_span_id.is_empty() { "root" } else { "child" };
            format!("{}:{relation}", attribute(&span.attributes, "posthaste.message.event_type"))
        };
        let mut spans: Vec<_> = collector.spans().iter().map(describe).collect();
        spans.sort();
        assert_eq!(spans.join(" "), expected);
    }
}

#[test]
fn each_failed_attempt_is_a_span_in_the_same_trace() {
    let (fixture, collector, receiver) = (Fixture::new(), Collector::new(), Receiver::new());
    let headers = json!({ "traceparent": traceparent("01"), "reply-status": "422" });
    fixture.enqueue(&json!({ "event_type": "e", "headers": headers }).to_string());
    let arguments = ["--to", &receiver.url("/"), "--max-attempts=3", "--grace-period=0s", "--retry-base=1ms"];
    let mut command = fixture.command(&["relay"]);
    command.args(arguments).env(ENDPOINT, collector.url()).stderr(Stdio::piped());
    let relay = Running::new(command.spawn().unwrap());
    until_some("a dead letter", || fixture.list(&["--state=dead"]).pop());
    relay.signal("TERM");
    assert_eq!(relay.end().0, Some(0));
    let spans = collector.spans();
    assert_eq!(spans.len(), 3);
    for (span, attempt) in spans.iter().zip(["1", "2", "3"]) {
        assert_eq!(attributes(span, ["posthaste.attempt", "error.type"]), [attempt, "failed"]);
        assert_eq!(error(span), Some("HTTP 422 Unprocessable Entity"));
        assert_eq!(span.trace_id, TRACE.to_be_bytes());
    }
}

#[test]
fn outages_and_timeouts_are_failed_attempts() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    let proxy = FaultProxy::start(receiver.address.to_string());
    proxy.set(Fault::Blackhole);
    let closed = format!("http://127.0.0.1:{}", reserve_port());
    fixture.enqueue_one(&["--event-type=e"]);
    let span = first_span(&fixture, &["--to", &closed, "--publish-timeout=100s"], &[]);
    assert_eq!(
        (&*attribute(&span.attributes, "error.type"), error(&span)),
        ("unavailable", Some("connection refused"))
    );

    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type=e"]);
    let span =
        first_span(&fixture, &["--to", &format!("http://{}", proxy.address()), "--publish-timeout=1s"], &[]);
    assert_eq!(attribute(&span.attributes, "error.type"), "timeout");
}

#[test]
fn each_message_of_a_batch_has_its_own_span() {
    let (fixture, collector, receiver) = (Fixture::new(), Collector::new(), Receiver::new());
    fixture.enqueue(&numbered_lines(300, 3));
    fixture.enqueue(
        r#"{"event_type":"bad","aggregate_type":"t","aggregate_id":"0","headers":{"reply-status":"413"}}"#,
    );
    let arguments = ["--to", &receiver.url("/"), "--set=batch_size=200", "--publish-timeout=100s"];
    run(drain(&fixture, &collector.url(), &arguments), b"").succeeded();
    let (failed, published): (Vec<_>, Vec<_>) =
        collector.spans().into_iter().partition(|it| error(it).is_some());
    let ids: BTreeSet<_> = published.iter().map(|span| attributes(span, ["messaging.message.id"])).collect();
    assert_eq!((published.len(), ids.len()), (300, 300));
    for spans in [&failed, &published] {
        assert!(spans.iter().any(|span| attributes(span, ["posthaste.batch.size"]) != [""]));
    }
}

#[test]
fn the_spans_of_several_outboxes_name_their_outbox() {
    let (fixtures, collector) = ([Fixture::new(), Fixture::new()], Collector::new());
    let [a, b] = fixtures.each_ref().map(|fixture| {
        fixture.enqueue_one(&["--event-type=e"]);
        fixture.url()
    });
    let config =
        fixtures[0].file("posthaste.toml", format!("[outboxes.a]\nurl = '{a}'\n[outboxes.b]\nurl = '{b}'"));
    let mut command = drain(&fixtures[0], &collector.url(), &["--to=null", "--config", &config]);
    command.env_remove("POSTHASTE_DATABASE_URL");
    run(command, b"").succeeded();
    let mut names: Vec<_> =
        collector.spans().iter().map(|span| attributes(span, ["posthaste.outbox.name"])).collect();
    names.sort();
    assert_eq!(names, [["a"], ["b"]]);
}

/// No server listens, so these are the spans of an outage.
#[cfg(feature = "full")]
#[test]
fn destinations_are_named_by_the_conventions() {
    let address = format!("127.0.0.1:{}", reserve_port());
    for (to, set, system, name) in [
        ("amqp://ann:s3cret@ADDRESS?exchange=shop", "mandatory=true", "rabbitmq", "shop:order.paid"),
        ("amqp://ADDRESS", "routing_key=orders", "rabbitmq", "orders"),
        ("kafka://ADDRESS", "topic=shop.{aggregate_type}", "kafka", "shop.order"),
        ("kafka://ADDRESS", "topic=shop.{header.tenant}", "kafka", "shop.{header.tenant}"),
        ("nats://s3cret@ADDRESS,nats://s3cret@ADDRESS?subject=a", "subject=events", "nats", "events"),
        ("redis://:s3cret@ADDRESS?stream=s.{aggregate_id}", "maxlen=9", "redis", "s.{aggregate_id}"),
        ("sqs://orders?region=us-east-1", "endpoint=http://ADDRESS", "aws_sqs", "orders"),
        ("sns://arn:aws:sns:us-east-1:123456789012:orders", "endpoint=http://ADDRESS", "aws.sns", "orders"),
        ("pubsub://project/orders", "endpoint=http://ADDRESS", "gcp_pubsub", "orders"),
    ] {
        let fixture = Fixture::new();
        let message = json!({
            "event_type": "order.paid", "aggregate_type": "order", "aggregate_id": "s3cret", "payload": "s3cret",
            "headers": { "tenant": "s3cret" },
        });
        fixture.enqueue(&message.to_string());
        let [to, set] = [to, set].map(|text| text.replace("ADDRESS", &address));
        let variables = [
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "s3cret"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        let span = first_span(&fixture, &["--to", &to, "--set", &set, "--publish-timeout=1s"], &variables);
        let key =
            if name.contains('{') { "messaging.destination.template" } else { "messaging.destination.name" };
        assert_eq!(attributes(&span, ["messaging.system", key]), [system, name]);
        assert_eq!(span.name, format!("publish {name}"));
        assert!(error(&span).is_some(), "{span:?}");
    }
}
