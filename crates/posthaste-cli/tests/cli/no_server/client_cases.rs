//! The cases that the Python and TypeScript clients also run. `clients/README.md` describes their format.

use std::collections::BTreeMap;
use std::time::Duration;

use posthaste::webhook::WebhookEvent;
use posthaste::{ErrorKind, Key, Message, Outbox};
use rusqlite::Connection;
use serde_json::Value;

use super::consumer::{SECRETS, deliver, enqueue, parse_all};
use crate::support::Fixture;

fn cases(group: &str) -> Vec<Value> {
    let file: Value = serde_json::from_str(include_str!("../../../../../clients/cases.json")).unwrap();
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

fn assert_delivered(case: &Value, message: &Message, events: &[WebhookEvent]) {
    let name = &case["name"];
    let id = message.idempotency_key_str().map_or_else(|| message.id().to_string(), str::to_owned);
    let event = events.iter().find(|event| event.id == id).unwrap_or_else(|| panic!("{name} is missing"));

    let expected = &case["received"];
    let payload = expected.get("text").map(|value| text(value).into_bytes());
    let payload = payload.or_else(|| expected.get("hex").map(bytes));
    assert_eq!(event.payload.as_deref(), payload.as_deref(), "{name}");
    assert_eq!(event.content_type.as_deref(), expected["content_type"].as_str(), "{name}");
    assert_eq!(event.event_type, message.event_type(), "{name}");

    let key = Key::new(message.aggregate_type(), message.aggregate_id());
    assert_eq!(event.aggregate, (!key.aggregate_id().is_empty()).then_some(key), "{name}");
    let headers: BTreeMap<_, _> =
        message.headers().iter().map(|(name, value)| (name.to_lowercase(), value.clone())).collect();
    assert_eq!(event.headers, headers, "{name}");
}

#[test]
fn a_receiver_gets_the_accepted_cases_during_a_rotation() {
    let cases = cases("accepted");
    let messages: Vec<_> = cases.iter().map(message).collect();

    for setting in ["batch_size=100", "batch_size=1", "cloudevents=true", "token=secret"] {
        let fixture = Fixture::new();
        enqueue(&fixture, "outbox", &messages);
        let requests = deliver(&fixture, &["--set", setting]);

        for secret in SECRETS {
            let events = parse_all(&requests, secret);
            assert_eq!(events.len(), cases.len(), "{setting}");
            cases.iter().zip(&messages).for_each(|(case, message)| assert_delivered(case, message, &events));
        }
    }
}

#[test]
fn the_refused_cases_name_their_cause() {
    let fixture = Fixture::new();
    let mut connection = Connection::open(fixture.database()).unwrap();
    let tx = connection.transaction().unwrap();

    for case in cases("refused") {
        let name = &case["name"];
        let is_too_large = case["error"] == "too_large";
        let kind = if is_too_large { ErrorKind::PayloadTooLarge } else { ErrorKind::InvalidMessage };

        let error = Outbox::new("outbox").unwrap().enqueue(&tx, &message(&case)).unwrap_err();
        assert_eq!(error.kind(), kind, "{name}");
        assert!(error.to_string().contains(&text(&case["mentions"])), "{name}: {error}");
    }
}
