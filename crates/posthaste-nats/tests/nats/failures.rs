//! Outages and refused messages.

use async_nats::jetstream::stream::{Config, DiscardPolicy};
use posthaste::FailureClass::{Failed, Rejected, Throttled, Unavailable};
use posthaste::Publisher;
use posthaste_testkit::broker::{
    Broker, BrokerFixture, SHORT_TIMEOUT, assert_fails, assert_recovers, eventually, with_event_type,
    with_header, with_size,
};
use posthaste_testkit::publisher::survives_restart;
use posthaste_testkit::{PublisherFixture, record};

use crate::server::{Server, publisher};

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_under_load_loses_nothing() {
    let fixture = BrokerFixture::<Server>::start(SHORT_TIMEOUT).await;
    let process = &fixture.broker().process;
    survives_restart(&fixture, async || process.kill(), async || process.start().await).await;
}

#[tokio::test]
async fn network_faults_and_a_hung_server_are_outages() {
    let fixture = BrokerFixture::<Server>::start(SHORT_TIMEOUT).await;
    fixture.assert_survives_network_faults().await;
    fixture.broker().process.freeze().await;
    assert_fails(&fixture.publisher(), record("r"), Unavailable, "NATS").await;
    fixture.broker().process.resume();
    assert_recovers(&fixture.publisher(), record("r")).await;
}

#[tokio::test]
async fn a_client_that_stops_reconnecting_is_replaced() {
    let server = Server::start().await;
    let publisher = publisher(&server.url("subject=events"));
    publisher.connected().await.unwrap();
    server.process.kill();
    eventually(|| async {
        let error = assert_fails(&publisher, record("r"), Unavailable, "NATS").await;
        error.reason().contains("cannot connect").then_some(()).ok_or(error)
    })
    .await;
    server.process.start().await;
    assert_recovers(&publisher, record("r")).await;
}

#[tokio::test]
async fn a_full_stream_throttles_and_the_retry_is_stored() {
    let server = Server::start().await;
    let config = Config { max_messages: 1, discard: DiscardPolicy::New, ..Config::default() };
    let mut stream = server.create_stream("small", config).await;
    let (publisher, second) = (publisher(&server.url("subject=small")), record("second"));
    publisher.publish(record("first").into()).await.unwrap();
    for _ in 0..2 {
        assert_fails(&publisher, second.clone(), Throttled { retry_after: None }, "maximum messages").await;
    }
    stream.purge().await.unwrap();
    publisher.publish(second.into()).await.unwrap();
    assert_eq!(stream.info().await.unwrap().state.messages, 1);
}

#[tokio::test]
async fn a_message_beyond_max_bytes_empties_a_stream_that_discards_old_messages() {
    let server = Server::start().await;
    let limited = |discard| Config { max_bytes: 10_000, discard, ..Config::default() };
    server.create_stream("refusing", limited(DiscardPolicy::New)).await;
    let refusing = publisher(&server.url("subject=refusing"));
    assert_fails(&refusing, with_size(20_000), Throttled { retry_after: None }, "maximum bytes").await;

    let mut stream = server.create_stream("discarding", limited(DiscardPolicy::Old)).await;
    let discarding = publisher(&server.url("subject=discarding"));
    for record in [record("small"), with_size(20_000)] {
        discarding.publish(record.into()).await.unwrap();
    }
    assert_eq!(stream.info().await.unwrap().state.messages, 0);
}

#[tokio::test]
async fn full_storage_throttles_and_the_retry_is_not_confirmed() {
    let server = Server::start().await;
    server.configure("jetstream { store_dir: data, max_file_store: 100000 }").await;
    let (publisher, mut confirmed) = (publisher(&server.url("subject=events")), 0);
    let refused = loop {
        let record = with_size(30_000);
        if publisher.publish(record.clone().into()).await.is_err() {
            break record;
        }
        confirmed += 1;
        assert!(confirmed < 100, "the limit has no effect");
    };
    assert_fails(&publisher, refused, Throttled { retry_after: None }, "resource").await;
    assert_eq!(server.arrived().await.len(), confirmed);
}

#[tokio::test]
async fn a_missing_stream_is_an_outage_only_if_there_is_one_subject() {
    let server = Server::start().await;
    let (fixed, templated) =
        (publisher(&server.url("subject=late")), publisher(&server.url("subject={event_type}")));
    let reason = "no stream captures subject \"late\"";
    assert_eq!(fixed.connected().await.unwrap_err().reason(), reason);
    assert_fails(&fixed, record("r"), Unavailable, reason).await;
    assert_fails(&templated, with_event_type("late"), Failed, reason).await;

    let client = server.client().await;
    let _subscription = client.subscribe("late").await.unwrap();
    client.request("$JS.API.INFO", "".into()).await.unwrap();
    assert_fails(&templated, with_event_type("late"), Failed, reason).await;

    server.create_stream("late", Config::default()).await;
    fixed.publish(record("r").into()).await.unwrap();
    templated.publish(with_event_type("late").into()).await.unwrap();
}

#[tokio::test]
async fn a_server_without_jetstream_is_an_outage() {
    let server = Server::start().await;
    server.configure("jetstream: false").await;
    assert_fails(&publisher(&server.url("subject={event_type}")), record("r"), Unavailable, "JetStream")
        .await;
}

#[tokio::test]
async fn unacceptable_messages_are_rejected_with_the_cause() {
    let server = Server::start().await;
    let mut stream =
        server.create_stream("thing", Config { max_message_size: 100_000, ..Config::default() }).await;
    let publisher = publisher(&server.url("subject={event_type}&cloudevents=true"));
    for (record, text) in [
        (with_size(1 << 20), "max_payload is 1048576"),
        (with_size(100_000), "too large"),
        (with_header("long", &"x".repeat(70_000)), "too large"),
        (with_event_type("thing.*"), "wildcard"),
        (with_event_type("thing.>"), "wildcard"),
        (with_event_type("thing.a b"), "whitespace"),
        (with_event_type("thing..a"), "empty token"),
        (with_event_type(&"é".repeat(3000)), "longer than"),
        (with_event_type("$JS.API.INFO"), "reserved"),
        (with_header("note", "a\r\nb"), "\"note\" contains a line break"),
        (with_header("a:b", "x"), "printable ASCII"),
        (with_header("", "x"), "printable ASCII"),
        (with_header("nats-ttl", "1s"), "reserved"),
        (with_header("CE-ID", "1"), "reserved"),
    ] {
        assert_fails(&publisher, record, Rejected, text).await;
    }
    publisher.publish(with_header("ce-tenant", "acme").into()).await.unwrap();
    assert_eq!(stream.info().await.unwrap().state.messages, 1);
}
