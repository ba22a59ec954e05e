//! Redis Streams.

use std::sync::Arc;

use posthaste::{Error, Finding, PublishError, async_trait};
use posthaste_redis::{RedisOptions, RedisPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{BATCHES, Setting, TLS, Type};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "Redis",
    schemes: &["redis", "rediss"],
    example: "redis://host?stream=events",
    settings: &[SETTINGS, BATCHES, TLS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("stream", Type::Text),
    ("create_stream", Type::Bool),
    ("maxlen", Type::Integer),
    ("maxlen_approximate", Type::Bool),
    ("wait", Type::Integer),
    ("wait_timeout", Type::Duration),
    ("max_message_bytes", Type::Integer),
    ("db", Type::Integer),
    ("user", Type::Text),
    ("password", Type::Secret),
    ("tls", Type::Bool),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(RedisOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for RedisOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(RedisPublisher::new(self.clone())))
    }

    fn warnings(&self) -> Vec<Finding> {
        self.wait_timeout_warning().into_iter().collect()
    }
}

#[async_trait]
impl Client for RedisPublisher {
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        RedisPublisher::diagnose(self).await
    }
}
