//! Outages and refused messages.

use std::collections::BTreeSet;
use std::time::Duration;

use krafka::error::ErrorCode;
use krafka::testing::{ApiKey, Control};
use posthaste::FailureClass::{Failed, Rejected, Unavailable};
use posthaste::{FailureScope, Publisher};
use posthaste_testkit::broker::{
    Broker, BrokerFixture, SHORT_TIMEOUT, assert_fails, assert_recovers, eventually, with_event_type,
    with_header, with_size,
};
use posthaste_testkit::publisher::survives_restart;
use posthaste_testkit::{PublisherFixture, record};
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::mocking::MockCluster;
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use tokio::task::JoinSet;

use crate::server::{Server, publisher};

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_under_load_loses_nothing() {
    let fixture = BrokerFixture::<Server>::start(SHORT_TIMEOUT).await;
    let broker = &fixture.broker().broker;
    survives_restart(&fixture, async || broker.crash(0), async || broker.restart(0)).await;
}

#[tokio::test]
async fn network_faults_are_outages() {
    BrokerFixture::<Server>::start(SHORT_TIMEOUT).await.assert_survives_network_faults().await;
}

#[tokio::test]
async fn a_hung_full_or_degraded_broker_is_an_outage() {
    let fixture = BrokerFixture::<Server>::start(SHORT_TIMEOUT).await;
    let (broker, publisher) = (&fixture.broker().broker, fixture.publisher());
    assert_recovers(&publisher, record("r")).await;
    for control in [
        Control::Silence,
        Control::Error(ErrorCode::KafkaStorageException),
        Control::Error(ErrorCode::NotEnoughReplicas),
    ] {
        broker.on(ApiKey::Produce, move |_| control.clone());
        assert_fails(&publisher, record("r"), Unavailable, "Kafka").await;
        broker.clear_hooks();
        assert_recovers(&publisher, record("r")).await;
    }
}

#[tokio::test]
async fn a_new_leader_is_followed() {
    let cluster = MockCluster::new(3).unwrap();
    cluster.create_topic("events", 1, 3).unwrap();
    let publisher = publisher(&format!("kafka://{}?topic=events", cluster.bootstrap_servers()));
    for leader in 1..=3 {
        cluster.partition_leader("events", 0, Some(leader)).unwrap();
        publisher.publish(record(&leader.to_string()).into()).await.unwrap();
    }
    let consumer: StreamConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap_servers())
        .set("group.id", "test")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("events", 0, Offset::Offset(0)).unwrap();
    consumer.assign(&partitions).unwrap();
    for expected in [b"1", b"2", b"3"] {
        assert_eq!(eventually(|| consumer.recv()).await.payload().unwrap(), expected);
    }
}

/// A broker accepts any sequence number from a new producer, so the second batch can succeed although the first failed.
#[tokio::test]
async fn a_later_batch_does_not_confirm_a_failed_first_one() {
    for code in
        [ErrorCode::RequestTimedOut, ErrorCode::NotEnoughReplicasAfterAppend, ErrorCode::NotEnoughReplicas]
    {
        let server = Server::start().await;
        let failure = Control::DelayThen(Duration::from_millis(100), Box::new(Control::Error(code)));
        server.broker.on_once(ApiKey::Produce, move |_| failure.clone());
        let publisher =
            publisher(&server.url("topic=events&key=k&batch.num.messages=1&message.timeout.ms=3000"));
        let publish = async |label: &str| {
            publisher
                .publish(record(label).into())
                .await
                .inspect_err(|error| eprintln!("{code:?}, record {label}: {error}"))
        };
        tokio::join!(eventually(|| publish("a")), eventually(|| publish("b")));
        let arrived: BTreeSet<_> =
            server.arrived().await.into_iter().map(|arrival| arrival.payload).collect();
        assert_eq!(arrived.len(), 2, "{code:?}: {arrived:?}");
    }
}

#[tokio::test]
async fn a_lost_acknowledgement_causes_no_duplicate() {
    let server = Server::start().await;
    server.broker.on_once(ApiKey::Produce, |_| Control::ApplyThen(Box::new(Control::Disconnect)));
    publisher(&server.url("topic=events")).publish(record("r").into()).await.unwrap();
    assert!(server.broker.request_count(ApiKey::Produce) >= 2);
    assert_eq!(server.arrived().await.len(), 1);
}

#[tokio::test]
async fn the_producer_is_replaced_after_a_fatal_error() {
    let server = Server::start().await;
    // Not just once: the first producer may already have been replaced when the record is published.
    server.broker.on(ApiKey::InitProducerId, |_| Control::Error(ErrorCode::ClusterAuthorizationFailed));
    let publisher = publisher(&server.url("topic=events"));
    eventually(|| async {
        let error = assert_fails(&publisher, record("r"), Unavailable, "Kafka").await;
        error.reason().contains("IdempotentWrite").then_some(()).ok_or(error)
    })
    .await;
    server.broker.clear_hooks();
    assert_recovers(&publisher, record("r")).await;
}

#[tokio::test]
async fn a_refusal_that_the_topic_can_cause_is_judged_by_the_other_messages() {
    for code in [ErrorCode::InvalidRecord, ErrorCode::InvalidTopic, ErrorCode::PolicyViolation] {
        let server = Server::start().await;
        server.broker.on(ApiKey::Produce, move |_| Control::Error(code));
        let publisher = publisher(&server.url("topic={event_type}"));

        let error = assert_fails(&publisher, with_event_type("events"), Failed, "refused the message").await;
        assert_eq!(error.scope(), Some(FailureScope::Unknown), "{code:?}");
    }
}

#[tokio::test]
async fn the_records_of_a_refused_batch_are_retried_singly() {
    for (code, class, text) in [
        (ErrorCode::MessageTooLarge, Rejected, "too large"),
        (ErrorCode::InvalidRecord, Failed, "InvalidRecord"),
        (ErrorCode::PolicyViolation, Failed, "PolicyViolation"),
    ] {
        let server = Server::start().await;
        // The broker refuses the batch of five, and then one record.
        server.broker.on_times(ApiKey::Produce, 2, move |_| Control::Error(code));
        let publisher =
            publisher(&server.url("topic=events&key=k&linger.ms=40000&batch.num.messages=5&max.in.flight=1"));
        let mut tasks = JoinSet::new();
        for publisher in vec![publisher; 5] {
            tasks.spawn(async move { publisher.publish(record("r").into()).await.err() });
        }
        let errors: Vec<_> = tasks.join_all().await.into_iter().flatten().collect();
        assert!(
            matches!(&errors[..], [error] if error.class() == class && error.reason().contains(text)),
            "{errors:?}"
        );
        assert_eq!(server.arrived().await.len(), 4);
    }
}

#[tokio::test]
async fn a_missing_or_forbidden_topic_is_an_outage_only_if_it_is_the_only_one() {
    let server = Server::start().await;
    let connect =
        |topic| publisher(&server.url(&format!("topic={topic}&topic.metadata.propagation.max.ms=0")));
    let (fixed, templated) = (connect("late"), connect("{event_type}"));
    tokio::join!(
        assert_fails(&fixed, record("r"), Unavailable, "\"late\" does not exist"),
        assert_fails(&templated, with_event_type("late"), Failed, "\"late\" does not exist"),
    );
    server.broker.create_topic("late", 1);
    assert_recovers(&fixed, record("r")).await;

    server.broker.on(ApiKey::Produce, |_| Control::Error(ErrorCode::TopicAuthorizationFailed));
    assert_fails(&fixed, record("r"), Unavailable, "no permission").await;
    assert_fails(&templated, with_event_type("events"), Failed, "no permission").await;
    server.broker.clear_hooks();
    assert_recovers(&fixed, record("r")).await;
}

#[tokio::test]
async fn unacceptable_messages_are_rejected_with_the_cause() {
    let server = Server::start().await;
    let publisher =
        publisher(&server.url("preset=debezium&topic={event_type}&cloudevents=true&max_message_bytes=2000"));
    for (record, text) in [
        (with_size(2000), "max_message_bytes"),
        (with_event_type("a b"), "invalid topic \"a b\""),
        (with_event_type(".."), "invalid topic"),
        (with_event_type(&"x".repeat(250)), "invalid topic"),
        (with_header("id", "1"), "reserved"),
        (with_header("ce_id", "1"), "reserved"),
    ] {
        assert_fails(&publisher, record, Rejected, text).await;
    }
    publisher.publish(with_event_type("events").into()).await.unwrap();
    publisher.close().await;
    assert_fails(&publisher, with_event_type("events"), Unavailable, "closed").await;
}
