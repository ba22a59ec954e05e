//! A record as an event in the JSON format of CloudEvents.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste::{PublishError, Record};
use posthaste_connect::{CloudEvents, metadata};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// Parsers such as .NET's stop at 64 levels, and the batch adds two.
const MAX_DEPTH: usize = 60;

/// Encodes a record as a JSON object.
pub(crate) fn encode(record: &Record, cloud_events: &CloudEvents) -> Result<String, PublishError> {
    metadata::check_reserved(record, |_| false)?;
    if record.event_type.is_empty() {
        return Err(PublishError::rejected("the event type is empty, which CloudEvents does not allow"));
    }
    let mut event = Value::Object(attributes(record, cloud_events)).to_string();
    let Some(payload) = &record.payload else { return Ok(event) };
    // Reopens the object, so that the payload is never parsed and written again.
    event.pop();
    if let Some(json) = as_json(payload, content_type(record)) {
        event.extend([",\"data\":", json, "}"]);
    } else {
        event.push_str(",\"data_base64\":\"");
        STANDARD.encode_string(payload, &mut event);
        event.push_str("\"}");
    }
    Ok(event)
}

fn attributes(record: &Record, cloud_events: &CloudEvents) -> Map<String, Value> {
    let mut attributes = Map::new();
    let mut set = |name: &str, value: Value| attributes.insert(name.to_owned(), value);
    for (name, value) in cloud_events.raw_attributes(record) {
        set(name, value.into());
    }
    if record.idempotency_key.as_deref() == Some("") {
        set("id", record.id.to_string().into());
    }
    if let Some(content_type) = content_type(record) {
        set("datacontenttype", content_type.into());
    }
    set("outboxattempt", i32::try_from(record.attempt()).unwrap_or(i32::MAX).into());
    if let Some(aggregate_type) = metadata::aggregate_type(record) {
        set("outboxaggregatetype", aggregate_type.into());
    }
    if let Some(name) = record.outbox_if_several() {
        set("outboxname", name.into());
    }
    if record.payload.is_none() {
        set("outboxtombstone", true.into());
    }
    // Most header names are not valid attribute names, and an attribute cannot be an object.
    if !record.headers.is_empty() {
        set("outboxheaders", escape_forbidden(&Value::from_iter(record.headers.clone()).to_string()).into());
    }
    // No header carries the exact values, so the receiver is told which ones to decode.
    let mut encoded = Vec::new();
    for (name, value) in &mut attributes {
        if let Some(text) = value.as_str().filter(|text| text.contains(CloudEvents::forbids)) {
            *value = CloudEvents::string(text).into();
            encoded.push(name.as_str());
        }
    }
    if !encoded.is_empty() {
        let names = encoded.join(",");
        attributes.insert("outboxencoded".to_owned(), names.into());
    }
    attributes
}

/// Escapes the characters that JSON allows in a string, but CloudEvents does not. The result parses to the same value.
fn escape_forbidden(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        if CloudEvents::forbids(character) {
            escaped.extend(character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// The record's content type, or else its header of that name.
fn content_type(record: &Record) -> Option<&str> {
    let headers = record.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    let candidates = record.content_type.iter().chain(headers.map(|(_, value)| value));
    candidates.map(|text| text.trim()).find(|text| !text.is_empty())
}

/// The payload, if it is exactly one JSON value and is not declared to be something else.
fn as_json<'a>(payload: &'a [u8], content_type: Option<&str>) -> Option<&'a str> {
    if !content_type.is_none_or(is_json_type) {
        return None;
    }
    let text = str::from_utf8(payload).ok()?;
    (serde_json::from_str::<&RawValue>(text).is_ok() && depth(text) <= MAX_DEPTH).then_some(text)
}

fn is_json_type(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim_end();
    essence.rsplit_once(['/', '+']).is_some_and(|(_, suffix)| suffix.eq_ignore_ascii_case("json"))
}

/// The deepest nesting of arrays and objects in valid JSON.
fn depth(json: &str) -> usize {
    let mut depth = 0;
    let mut deepest = 0;
    let mut is_in_string = false;
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => depth += 1,
            b']' | b'}' if !is_in_string => depth -= 1,
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}
