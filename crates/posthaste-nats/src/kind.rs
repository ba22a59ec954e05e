//! The declaration of NATS JetStream for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::kind::{CLOUD_EVENTS, Config, Kind, Setting, Spec, TLS, Type};

use crate::{NatsOptions, NatsPublisher};

/// The keys, URL schemes and trace attributes of this destination.
pub const KIND: Kind =
    Kind::new("NATS", &["nats", "tls", "nats+tls"], "nats://host?subject=events", configure).settings(&[
        SETTINGS,
        TLS,
        CLOUD_EVENTS,
    ]);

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
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(NatsPublisher::new(self.clone())))
    }
}
