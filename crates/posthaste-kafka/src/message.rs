//! Maps a record to a topic, a key and headers.

use posthaste::{Error, PublishError, Record};
use posthaste_connect::{CloudEvents, Parameters, Template, invalid, metadata};
use rdkafka::message::{Header, OwnedHeaders};

const TOPIC_RULE: &str = "use 1 to 249 ASCII letters, digits, dots, underscores and hyphens";

#[derive(Debug, Clone)]
pub(crate) struct Mapping {
    pub(crate) topic: Template,
    pub(crate) key: Option<Template>,
    pub(crate) key_format: KeyFormat,
    is_debezium: bool,
    pub(crate) cloud_events: Option<CloudEvents>,
}

/// The encodings of Kafka Connect's converters. The encoded bytes choose the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyFormat {
    /// `StringConverter`: the text itself.
    String,
    /// `JsonConverter` with `schemas.enable=false`: a JSON string.
    Json,
    /// `JsonConverter`: a JSON object with the schema.
    JsonSchema,
}

impl Mapping {
    pub(crate) fn take_from(parameters: &mut Parameters) -> Result<Self, Error> {
        let is_debezium = parameters.take_choice("preset", &[("debezium", ())])?.is_some();
        if is_debezium {
            parameters.set_default("topic", "outbox.event.{aggregate_type}");
            parameters.set_default("key", "{aggregate_id}");
        }
        let Some(topic) = parameters.take("topic") else {
            return Err(invalid("topic is required, as in kafka://host:9092?topic=events"));
        };
        let formats = [
            ("string", KeyFormat::String),
            ("json", KeyFormat::Json),
            ("json_schema", KeyFormat::JsonSchema),
        ];
        Ok(Self {
            topic: parse_topic(&topic)?,
            key: parameters.take("key").map(|key| Template::parse("key", &key)).transpose()?,
            key_format: parameters.take_choice("key_format", &formats)?.unwrap_or(KeyFormat::String),
            is_debezium,
            cloud_events: CloudEvents::take_from(parameters)?,
        })
    }

    pub(crate) fn topic(&self, record: &Record) -> Result<String, PublishError> {
        let topic = self.topic.render(record)?;
        if !is_valid_topic(&topic) {
            let start = format!("{topic:.100}");
            return Err(PublishError::rejected(format!("invalid topic {start:?}: {TOPIC_RULE}")));
        }
        Ok(topic)
    }

    pub(crate) fn key(&self, record: &Record) -> Result<Option<String>, PublishError> {
        let key = match &self.key {
            Some(template) => Some(template.render(record)?).filter(|key| !key.is_empty()),
            None if record.is_adopted() => record.key().map(|key| key.aggregate_id().to_owned()),
            None => record.key().map(|key| format!("{}/{}", key.aggregate_type(), key.aggregate_id())),
        };

        Ok(key.map(|key| match self.key_format {
            KeyFormat::String => key,
            KeyFormat::Json => serde_json::Value::String(key).to_string(),
            KeyFormat::JsonSchema => {
                let key = serde_json::Value::String(key);
                format!(r#"{{"schema":{{"type":"string","optional":false}},"payload":{key}}}"#)
            }
        }))
    }

    pub(crate) fn headers(&self, record: &Record) -> Result<OwnedHeaders, PublishError> {
        let has_own_id = record.is_adopted() && record.headers.contains_key("id");
        let adds_id = self.is_debezium && !has_own_id;
        metadata::check_reserved(record, |name| adds_id && name == "id")?;

        let add = |headers: OwnedHeaders, key: &str, value: &str| {
            headers.insert(Header { key, value: Some(value) })
        };
        let mut headers = OwnedHeaders::new_with_capacity(8 + record.headers.len());
        if adds_id {
            let id = if record.is_adopted() { record.message_id() } else { record.id.to_string() };
            headers = add(headers, "id", &id);
        }
        for (name, value) in metadata::headers(record).chain(metadata::content_type(record)) {
            headers = add(headers, name, &value);
        }
        for (attribute, value) in self.cloud_events.iter().flat_map(|events| events.attributes(record)) {
            let name = format!("ce_{attribute}");
            metadata::check_reserved(record, |own| own.eq_ignore_ascii_case(&name))?;
            headers = add(headers, &name, &value);
        }

        for (name, value) in &record.headers {
            headers = add(headers, name, value);
        }
        Ok(headers)
    }
}

pub(crate) fn parse_topic(template: &str) -> Result<Template, Error> {
    let topic = Template::parse("topic", template)?;
    if !is_valid_topic(&topic.sample()) {
        return Err(invalid(format!("invalid topic: {TOPIC_RULE}")));
    }
    Ok(topic)
}

fn is_valid_topic(topic: &str) -> bool {
    topic.len() <= 249
        && !matches!(topic, "" | "." | "..")
        && topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
