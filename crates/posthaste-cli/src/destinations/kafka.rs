//! Kafka.

use std::sync::Arc;

use posthaste::{Error, async_trait};
use posthaste_kafka::{KafkaOptions, KafkaPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{CLOUD_EVENTS, Setting, TLS, Type};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "Kafka",
    schemes: &["kafka", "kafkas", "kafka+ssl"],
    example: "kafka://host:9092?topic=events",
    settings: &[SETTINGS, TLS, CLOUD_EVENTS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("topic", Type::Text),
    ("key", Type::Text),
    ("key_format", Type::Text),
    ("preset", Type::Text),
    ("max_message_bytes", Type::Integer),
    ("properties", Type::Map),
    ("sasl_mechanism", Type::Text),
    ("user", Type::Text),
    ("password", Type::Secret),
    ("tls", Type::Bool),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(KafkaOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for KafkaOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(KafkaPublisher::new(self.clone())))
    }
}

#[async_trait]
impl Client for KafkaPublisher {
    async fn close(&self) {
        KafkaPublisher::close(self).await;
    }
}
