//! URL parameters and the Debezium preset.

use posthaste::{Key, Publisher, Record};
use posthaste_kafka::KafkaOptions;
use posthaste_testkit::broker::Broker;
use posthaste_testkit::record;

use crate::server::{Server, publisher};

#[tokio::test]
async fn the_debezium_preset_has_the_routers_topic_key_and_id() {
    for (query, key) in [
        ("", "42"),
        ("key_format=json", r#""42""#),
        ("key_format=json_schema", r#"{"schema":{"type":"string","optional":false},"payload":"42"}"#),
    ] {
        let server = Server::start().await;
        server.broker.create_topic("outbox.event.Order", 1);
        let record = Record {
            aggregate: Key::new("Order", "42"),
            idempotency_key: Some("once".into()),
            ..record("r")
        };
        publisher(&server.url(&format!("preset=debezium&{query}")))
            .publish(record.clone().into())
            .await
            .unwrap();
        let stored = server.broker.all_records("outbox.event.Order").unwrap().remove(0);
        assert_eq!(stored.key.unwrap(), key);
        assert!(stored.headers.contains(&("id".into(), Some(record.id.to_string().into()))));
    }
}

#[tokio::test]
async fn keys_go_to_the_partitions_that_the_java_client_chooses() {
    let server = Server::start().await;
    let publisher =
        publisher(&server.url("topic=events&key={aggregate_id}&properties.client.id=shop&acks=all"));
    for (key, partition) in [("a", 4), ("1", 3), ("42", 4), ("order-1", 10)] {
        publisher.publish(record(key).into()).await.unwrap();
        let stored = server.broker.all_records("events").unwrap();
        assert!(
            stored.iter().any(|stored| stored.key == Some(key.into()) && stored.partition == partition),
            "{key}"
        );
    }
    assert!(server.broker.requests().iter().all(|request| request.client_id.as_deref() == Some("shop")));
}

#[tokio::test]
async fn the_default_content_type_fills_in_a_missing_one() {
    let server = Server::start().await;
    let publisher = publisher(&server.url("topic=events&default_content_type=application/ld+json"));
    for record in [Record { content_type: None, ..record("r") }, record("r")] {
        publisher.publish(record.into()).await.unwrap();
    }
    let types: Vec<_> = server.arrived().await.into_iter().map(|it| it.content_type.unwrap()).collect();
    assert_eq!(types, ["application/ld+json", "text/plain"]);
}

#[test]
fn invalid_settings_are_named() {
    for (query, text) in [
        ("topic=", "topic is required"),
        ("topic=a/{event_type}", "invalid topic"),
        ("preset=other", "debezium"),
        ("partitioner=random", "order per key"),
        ("acks=1", "acks must be all"),
        ("properties.topic.request.required.acks=0", "acks must be all"),
        ("topic.topic.acks=1", "acks"),
        ("enable.idempotence=false", "must be true"),
        ("transactional.id=t", "not supported"),
        ("max.in.flight=6", "max.in.flight"),
        ("linger.ms=soon", "linger.ms"),
        ("sasl.pasword=hunter2", "sasl.pasword"),
        ("sasl.jaas.config=hunter2", "sasl.jaas.config"),
        ("password=hunter2", "sasl.username"),
        ("tls=true&security.protocol=plaintext", "conflicts"),
        ("ca_file=/missing.pem", "/missing.pem"),
        ("ca_file=Cargo.toml", "ssl.ca.location"),
        ("subject=s", "subject"),
    ] {
        let error = KafkaOptions::from_url(&format!("kafka://host?topic=t&{query}")).unwrap_err().to_string();
        assert!(error.contains(text) && !error.contains("hunter2"), "{query}: {error}");
    }
}
