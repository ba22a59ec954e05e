//! Partitions that fail alone.

use std::sync::Arc;
use std::time::Duration;

use krafka::error::ErrorCode;
use krafka::testing::{ApiKey, Control};
use posthaste::FailureClass::Unavailable;
use posthaste::{FailureScope, MemoryStore, Message, Publisher, Relay};
use posthaste_testkit::broker::{Broker, LONG_TIMEOUT, assert_fails, assert_recovers, eventually};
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
async fn a_relay_that_starts_with_an_offline_partition_fills_the_others() {
    let server = Server::start().await;
    server.broker.set_leader("events", 4, -1);
    let store = MemoryStore::new(4);
    let mut transaction = store.begin();
    for (n, key) in ["a"; 500].into_iter().chain(["1"; 50]).enumerate() {
        transaction.enqueue(&Message::new(key).aggregate("thing", n)).unwrap();
    }
    transaction.commit();
    let url = server.url("topic=events&key={event_type}");
    let builder =
        Relay::recommended(Arc::new(store)).lease(Duration::from_mins(5)).publish_timeout(LONG_TIMEOUT);
    let relay = builder.publisher(publisher(&url)).build().unwrap();
    let handle = relay.handle();
    let until = async |count| {
        eventually(|| async { (handle.summary().published == count).then_some(()).ok_or(handle.summary()) })
            .await;
    };
    let run = relay.run_until(async {
        until(50).await;
        server.broker.set_leader("events", 4, 0);
        until(550).await;
    });
    assert_eq!(run.await.unwrap().dead, 0);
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
