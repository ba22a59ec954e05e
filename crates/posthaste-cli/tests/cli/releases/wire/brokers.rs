//! What RabbitMQ, NATS, Redis and Kafka store.

use std::collections::BTreeMap;

use lapin::options::BasicGetOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Connection, ConnectionProperties};
use posthaste_test_macros::needs;
use posthaste_test_support::shared::rabbitmq_url;
use posthaste_testkit::broker::ServerProcess;
use posthaste_testkit::reserve_port;

use super::{Fields, check, escaped};
use crate::brokers::streams::start_nats;
use crate::support::exchange;

#[needs(rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn rabbitmq() {
    let connection = Connection::connect(&rabbitmq_url(), ConnectionProperties::default()).await.unwrap();
    let (channel, exchange, queue) = exchange(&connection).await;
    check("rabbitmq", async |case| {
        case.relay(&rabbitmq_url(), &format!("exchange = '{exchange}'"));
        let mut messages = Vec::new();
        while let Some(message) =
            channel.basic_get(queue.as_str().into(), BasicGetOptions { no_ack: true }).await.unwrap()
        {
            messages.push(amqp_fields(&message.delivery));
        }
        messages
    })
    .await;
}

fn amqp_fields(delivery: &lapin::message::Delivery) -> Fields {
    let mut fields = Fields::new();
    fields.insert(":body".into(), escaped(&delivery.data));
    fields.insert(":routing_key".into(), delivery.routing_key.to_string());
    let properties = serde_json::to_value(&delivery.properties).unwrap();
    for (name, value) in properties.as_object().unwrap() {
        if name != "headers" && !value.is_null() {
            fields.insert(format!(":{name}"), value.to_string());
        }
    }
    for (name, value) in delivery.properties.headers().iter().flat_map(FieldTable::inner) {
        let value = match value {
            AMQPValue::LongString(text) => escaped(text.as_bytes()),
            typed => format!("{typed:?}"),
        };
        fields.insert(name.to_string(), value);
    }
    fields
}

#[needs(own_nats)]
#[tokio::test(flavor = "multi_thread")]
async fn nats() {
    check("nats", async |case| {
        let (_server, mut stream, url) = start_nats().await;
        case.relay(&url, "");
        let mut messages = Vec::new();
        for sequence in 1..=stream.info().await.unwrap().state.messages {
            let message = stream.get_raw_message(sequence).await.unwrap();
            let mut fields = Fields::from([(":body".into(), escaped(&message.payload))]);
            for (name, values) in message.headers.iter() {
                let values: Vec<_> = values.iter().map(ToString::to_string).collect();
                fields.insert(name.to_string(), values.join(", "));
            }
            messages.push(fields);
        }
        messages
    })
    .await;
}

#[needs(own_redis)]
#[tokio::test]
async fn redis() {
    let port = reserve_port();
    let server =
        ServerProcess::new(&format!("redis-server --bind 127.0.0.1 --port {port}"), "Ready to accept");
    server.start().await;
    let url = format!("redis://127.0.0.1:{port}");
    let mut client = ::redis::Client::open(url.as_str()).unwrap();
    check("redis", async |case| {
        case.relay(&url, &format!("stream = '{}'", case.name));
        let entries: Vec<(String, BTreeMap<String, Vec<u8>>)> =
            ::redis::cmd("XRANGE").arg(&[case.name, "-", "+"]).query(&mut client).unwrap();
        let field = |(name, value): (String, Vec<u8>)| (name, escaped(&value));
        entries.into_iter().map(|(_id, fields)| fields.into_iter().map(field).collect()).collect()
    })
    .await;
}

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread")]
async fn kafka() {
    check("kafka", async |case| {
        let broker = posthaste_test_deps::FakeBroker::start().await.unwrap();
        case.relay(&format!("kafka://{}", broker.bootstrap_servers()), "topic = 'events'");
        let messages = broker.all_records("events").unwrap().into_iter().map(|record| {
            let parts = [(":key".to_owned(), record.key), (":body".to_owned(), record.value)];
            let fields = record.headers.into_iter().chain(parts);
            fields.filter_map(|(name, value)| Some((name, escaped(&value?)))).collect()
        });
        messages.collect()
    })
    .await;
}
