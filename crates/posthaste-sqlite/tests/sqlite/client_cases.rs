//! The cases that the Python and TypeScript clients also run. `clients/README.md` describes their format.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use posthaste::{ErrorKind, Message, Relay, publish_fn};
use serde_json::Value;

use crate::support::Database;

fn cases(group: &str) -> Vec<Value> {
    let file: Value = serde_json::from_str(include_str!("../../../../clients/cases.json")).unwrap();
    file[group].as_array().unwrap().iter().map(expand).collect()
}

fn expand(value: &Value) -> Value {
    if let Some(repeat) = value.get("$repeat") {
        let (unit, count): (String, usize) = serde_json::from_value(repeat.clone()).unwrap();
        return unit.repeat(count).into();
    }
    if let Some(digits) = value.get("$integer") {
        return text(digits).parse().unwrap();
    }
    match value {
        Value::Array(items) => items.iter().map(expand).collect(),
        Value::Object(members) => members.iter().map(|(name, member)| (name, expand(member))).collect(),
        other => other.clone(),
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn bytes(hex: &Value) -> Vec<u8> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    text(hex).as_bytes().chunks(2).map(byte).collect()
}

fn message(case: &Value) -> Message {
    let fields = &case["message"];
    let mut message = Message::new(text(&fields["event_type"]));
    for (name, value) in fields.as_object().unwrap() {
        message = match name.as_str() {
            "event_type" | "content_type" => message,
            "json" => message.json(value).unwrap(),
            "text" => message.text(text(value)),
            "hex" => message.bytes(bytes(value)),
            "aggregate" => message.aggregate(text(&value[0]), text(&value[1])),
            "idempotency_key" => message.idempotency_key(text(value)),
            "delay_ms" => message.delay(Duration::from_millis(value.as_u64().unwrap())),
            "headers" => {
                let headers = value.as_object().unwrap().iter();
                headers.fold(message, |message, (name, value)| message.header(name, text(value)))
            }
            unknown => panic!("a case has the unknown field {unknown}"),
        };
    }

    // Setting the payload has also set a content type.
    match fields["content_type"].as_str() {
        Some(content_type) => message.content_type(content_type),
        None => message,
    }
}

#[tokio::test]
async fn a_receiver_gets_the_accepted_cases() {
    let database = Database::migrated().await;
    let cases = cases("accepted");
    let messages: Vec<_> = cases.iter().map(message).collect();

    let mut connection = database.connect();
    let tx = connection.transaction().unwrap();
    for message in &messages {
        database.store.outbox().enqueue(&tx, message).unwrap();
    }
    tx.commit().unwrap();

    let (sender, receiver) = mpsc::channel();
    let handler = publish_fn(move |record| std::future::ready(sender.send(record)));
    let relay = Relay::builder(Arc::new(database.second_store())).publisher(handler).build().unwrap();
    relay.drain().await.unwrap();
    let records: Vec<_> = receiver.try_iter().collect();

    for (case, message) in cases.iter().zip(&messages) {
        let name = &case["name"];
        let expected = &case["received"];
        let payload = expected.get("text").map(|value| text(value).into_bytes());
        let payload = payload.or_else(|| expected.get("hex").map(bytes));
        let record = records.iter().find(|record| record.id == message.id()).unwrap();

        assert_eq!(record.payload.as_deref(), payload.as_deref(), "{name}");
        assert_eq!(record.content_type.as_deref(), expected["content_type"].as_str(), "{name}");
        assert_eq!(record.event_type, message.event_type(), "{name}");
        assert_eq!(record.aggregate.aggregate_type(), message.aggregate_type(), "{name}");
        assert_eq!(record.aggregate.aggregate_id(), message.aggregate_id(), "{name}");
        assert_eq!(&record.headers, message.headers(), "{name}");
        assert_eq!(record.idempotency_key.as_deref(), message.idempotency_key_str(), "{name}");
    }
}

#[tokio::test]
async fn the_refused_cases_name_their_cause() {
    let database = Database::migrated().await;
    let mut connection = database.connect();
    let tx = connection.transaction().unwrap();

    for case in cases("refused") {
        let name = &case["name"];
        let is_too_large = case["error"] == "too_large";
        let kind = if is_too_large { ErrorKind::PayloadTooLarge } else { ErrorKind::InvalidMessage };

        let error = database.store.outbox().enqueue(&tx, &message(&case)).unwrap_err();
        assert_eq!(error.kind(), kind, "{name}");
        assert!(error.to_string().contains(&text(&case["mentions"])), "{name}: {error}");
    }
}
