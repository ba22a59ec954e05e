//! The settings of a Kafka destination.

use std::time::Duration;

use posthaste::{Error, MAX_DELAY};
use posthaste_connect::{Endpoint, Overrides, Parameters, invalid};

use crate::message::Mapping;
use crate::properties::Properties;

const DEFAULT_PORT: u16 = 9092;

/// Validated settings of a [`KafkaPublisher`](crate::KafkaPublisher).
#[derive(Debug, Clone)]
pub struct KafkaOptions {
    pub(crate) brokers: String,
    pub(crate) mapping: Mapping,
    pub(crate) properties: Properties,
    pub(crate) overrides: Overrides,
    pub(crate) publish_timeout: Duration,
}

impl KafkaOptions {
    /// Parses `kafka://user:password@host:9092,host2:9092?topic=events`, or `kafkas://…` for TLS. A parameter with a
    /// dot in its name, such as `compression.type`, is a librdkafka property.
    ///
    /// # Errors
    /// The URL is malformed, `topic` is missing, a parameter is unknown or invalid, a property would weaken the
    /// delivery guarantee, or a file is unreadable.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        Self::from_settings(url, Parameters::default())
    }

    /// Parses a URL whose parameters `settings` override. Their values need no percent-encoding.
    ///
    /// # Errors
    /// As [`from_url`](Self::from_url).
    pub fn from_settings(url: &str, settings: Parameters) -> Result<Self, Error> {
        let Endpoint { scheme, hosts, path, mut parameters, .. } = Endpoint::parse(url, settings)?;
        if !matches!(&*scheme, "kafka" | "kafkas" | "kafka+ssl") || !path.is_empty() {
            return Err(invalid("expected kafka://host?topic=… or kafkas://host?topic=…, without a path"));
        }
        let options = Self {
            brokers: hosts.iter().map(|host| host.address(DEFAULT_PORT)).collect::<Vec<_>>().join(","),
            mapping: Mapping::take_from(&mut parameters)?,
            properties: Properties::take_from(&mut parameters, scheme != "kafka")?,
            overrides: Overrides::take_from(&mut parameters)?,
            publish_timeout: Duration::from_secs(8),
        };
        parameters.deny_unknown("docs/kafka.md")?;
        crate::producer::validate(&options.properties.client_config(MAX_DELAY)).map_err(invalid)?;
        Ok(options)
    }

    /// Sets the content type of payloads that were enqueued without one, such as `application/json`. Default: none.
    ///
    /// # Errors
    /// It is not a MIME type.
    pub fn default_content_type(mut self, content_type: &str) -> Result<Self, Error> {
        self.overrides.set_content_type(content_type)?;
        Ok(self)
    }

    /// Sets the published id by a template, such as `{outbox}:{message_id}`. Default: the idempotency key, or else the id.
    ///
    /// # Errors
    /// The template is invalid, or has neither `{message_id}` nor `{id}`.
    pub fn message_id(mut self, template: &str) -> Result<Self, Error> {
        self.overrides.set_message_id(template)?;
        Ok(self)
    }

    /// Limits one publish, including the producer's own retries. Default: 8 s.
    #[must_use]
    pub fn publish_timeout(self, timeout: Duration) -> Self {
        Self { publish_timeout: timeout.min(MAX_DELAY), ..self }
    }
}
