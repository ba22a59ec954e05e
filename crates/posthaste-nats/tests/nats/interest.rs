//! A stream with interest retention gets only the messages that it keeps.

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::stream::{Config, RetentionPolicy, Stream};
use futures_util::future::join_all;
use posthaste::FailureClass::{Failed, Unavailable};
use posthaste::Publisher;
use posthaste_nats::NatsPublisher;
use posthaste_testkit::broker::{Broker, assert_fails, eventually, with_event_type};
use posthaste_testkit::record;

use crate::server::{Server, publisher};

const NO_CONSUMER: &str = "interest retention and no consumer";

pub(crate) fn interest() -> Config {
    Config { retention: RetentionPolicy::Interest, ..Config::default() }
}

pub(crate) fn consumer(name: &str, filter: &str) -> pull::Config {
    pull::Config { durable_name: Some(name.into()), filter_subject: filter.into(), ..pull::Config::default() }
}

async fn stored(stream: &Stream) -> u64 {
    stream.get_info().await.unwrap().state.messages
}

async fn until_refused(publisher: &NatsPublisher) {
    eventually(|| async {
        match publisher.publish(record("r").into()).await {
            Err(error) if error.reason().contains(NO_CONSUMER) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn messages_wait_while_the_stream_has_no_consumer() {
    let server = Server::start().await;
    let publisher = publisher(&server.url("subject=shop"));
    assert_fails(&publisher, record("r"), Unavailable, "no stream captures").await;

    let stream = server.create_stream("shop", interest()).await;
    let records: Vec<_> = (0..50).map(|key| record(&key.to_string())).collect();
    join_all(records.iter().map(|it| assert_fails(&publisher, it.clone(), Unavailable, NO_CONSUMER))).await;

    stream.create_consumer(consumer("all", "")).await.unwrap();
    for record in records {
        publisher.publish(record.into()).await.unwrap();
    }
    assert_eq!(stored(&stream).await, 50);

    stream.delete_consumer("all").await.unwrap();
    until_refused(&publisher).await;
}

#[tokio::test]
async fn only_the_subjects_that_no_filter_matches_wait() {
    let server = Server::start().await;
    let stream = server.create_stream("shop", interest()).await;
    // The server lists 256 consumers at a time, by name.
    for number in 0..256 {
        let config = pull::Config {
            memory_storage: true,
            ..consumer(&format!("a{number}"), &format!("shop.{number}"))
        };
        stream.create_consumer(config).await.unwrap();
    }
    stream.create_consumer(consumer("refunds", "shop.refund.*")).await.unwrap();

    let publisher = publisher(&server.url("subject={event_type}"));
    for subject in ["shop.paid", "shop.refund"] {
        assert_fails(&publisher, with_event_type(subject), Failed, NO_CONSUMER).await;
    }
    for subject in ["shop.7", "shop.refund.due", "events"] {
        publisher.publish(with_event_type(subject).into()).await.unwrap();
    }
    assert_eq!(stored(&stream).await, 2);
}

#[tokio::test]
async fn a_stream_that_is_replaced_is_looked_up_again() {
    let server = Server::start().await;
    let publisher = publisher(&server.url("subject=events"));
    publisher.publish(record("r").into()).await.unwrap();

    let jetstream = server.jetstream().await;
    jetstream.delete_stream("events").await.unwrap();
    let config = Config { name: "other".into(), subjects: vec!["events".into()], ..interest() };
    jetstream.create_stream(config).await.unwrap();
    until_refused(&publisher).await;
}
