//! Partitions that fail alone.

use krafka::error::ErrorCode;
use krafka::testing::{ApiKey, Control};
use posthaste::FailureClass::Unavailable;
use posthaste::{FailureScope, Publisher};
use posthaste_testkit::broker::{Broker, assert_fails, assert_recovers};
use posthaste_testkit::record;

use crate::server::{Server, publisher};

#[tokio::test]
async fn the_target_is_the_partition_that_gets_the_record() {
    let server = Server::start().await;
    let murmur2 = publisher(&server.url("topic=events&key={aggregate_id}"));
    for length in 1..20 {
        murmur2
            .publish(record(&"aé9z".chars().cycle().take(length).collect::<String>()).into())
            .await
            .unwrap();
    }
    for stored in server.broker.all_records("events").unwrap() {
        let target = murmur2.target(&record(str::from_utf8(&stored.key.unwrap()).unwrap()));
        assert_eq!(target, Some(format!("events[{}]", stored.partition)));
    }
    let crc32 = publisher(&server.url("topic=events&partitioner=consistent"));
    crc32.publish(record("r").into()).await.unwrap();
    assert_eq!(crc32.target(&record("r")).unwrap(), "events");
}

#[tokio::test]
async fn a_partition_without_a_leader_fails_alone_and_is_named() {
    let server = Server::start().await;
    let url = server.url("topic=events&key={aggregate_id}");
    let (running, starting) = (publisher(&url), publisher(&url));
    running.publish(record("a").into()).await.unwrap();
    server.broker.set_leader("events", 4, -1);
    for publisher in [&running, &starting] {
        let error = assert_fails(publisher, record("a"), Unavailable, "partition 4: no leader").await;
        assert_eq!(error.scope(), Some(FailureScope::Target));
        publisher.publish(record("1").into()).await.unwrap();
    }
    server.broker.set_leader("events", 4, 0);
    assert_recovers(&running, record("a")).await;
}

#[tokio::test]
async fn too_few_replicas_are_named_and_leave_no_gap() {
    let server = Server::start().await;
    let publisher = publisher(&server.url("topic=events&key=a"));
    publisher.publish(record("before").into()).await.unwrap();
    server.broker.on(ApiKey::Produce, |_| Control::Error(ErrorCode::NotEnoughReplicas));
    for _ in 0..2 {
        let error = assert_fails(&publisher, record("refused"), Unavailable, "min.insync.replicas").await;
        assert_eq!(error.scope(), Some(FailureScope::Target));
    }
    server.broker.clear_hooks();
    assert_recovers(&publisher, record("after")).await;
    let arrived: Vec<_> =
        server.arrived().await.into_iter().map(|arrival| arrival.payload.unwrap()).collect();
    assert_eq!(arrived, ["before", "after"]);
}
