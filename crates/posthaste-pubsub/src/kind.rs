//! The declaration of Pub/Sub for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::kind::{BATCHES, Config, Kind, Setting, Spec, TLS, Type};

use crate::{PubSubOptions, PubSubPublisher};

/// The keys, URL schemes and trace attributes of this destination.
pub const KIND: Kind = Kind::new("Pub/Sub", &["pubsub"], "pubsub://PROJECT/TOPIC", configure)
    .system("gcp_pubsub")
    .settings(&[SETTINGS, BATCHES, TLS]);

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
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(PubSubPublisher::new(self.clone())))
    }
}
