//! NATS JetStream.

use std::sync::Arc;

use posthaste::{Error, Finding, PublishError, async_trait};
use posthaste_nats::{NatsOptions, NatsPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{CLOUD_EVENTS, Setting, TLS, Type};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "NATS",
    schemes: &["nats", "tls", "nats+tls"],
    example: "nats://host?subject=events",
    settings: &[SETTINGS, TLS, CLOUD_EVENTS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("subject", Type::Text),
    ("domain", Type::Text),
    ("inbox_prefix", Type::Text),
    ("connect_timeout", Type::Duration),
    ("credentials_file", Type::Text),
    ("nkey", Type::Secret),
    ("token", Type::Secret),
    ("user", Type::Text),
    ("password", Type::Secret),
    ("tls", Type::Bool),
    ("tls_first", Type::Bool),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(NatsOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for NatsOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(NatsPublisher::new(self.clone())))
    }
}

#[async_trait]
impl Client for NatsPublisher {
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        NatsPublisher::diagnose(self).await
    }
}
