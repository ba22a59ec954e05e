//! Google Cloud Pub/Sub.

use std::sync::Arc;

use posthaste::{Error, Finding, PublishError, async_trait};
use posthaste_pubsub::{PubSubOptions, PubSubPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{BATCHES, Setting, TLS, Type};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "Pub/Sub",
    schemes: &["pubsub"],
    example: "pubsub://PROJECT/TOPIC",
    settings: &[SETTINGS, BATCHES, TLS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("region", Type::Text),
    ("endpoint", Type::Text),
    ("authenticate", Type::Bool),
    ("max_message_bytes", Type::Integer),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(PubSubOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for PubSubOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(PubSubPublisher::new(self.clone())))
    }
}

#[async_trait]
impl Client for PubSubPublisher {
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        PubSubPublisher::diagnose(self).await
    }
}
