//! Webhooks.

use std::sync::Arc;

use posthaste::Error;
use posthaste_http::{HttpOptions, HttpPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{BATCHES, CLOUD_EVENTS, Setting, TLS, Type};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "HTTP",
    schemes: &["http", "https"],
    example: "https://host/path",
    settings: &[SETTINGS, BATCHES, TLS, CLOUD_EVENTS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("secret", Type::Secrets),
    ("token", Type::Secret),
    ("headers", Type::Headers),
    ("headers_file", Type::Text),
    ("unavailable_statuses", Type::List),
    ("max_message_bytes", Type::Integer),
    ("batch_bytes", Type::Integer),
    ("connect_timeout", Type::Duration),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    let options = HttpOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout);
    // It connects only when it is used.
    Ok(Box::new(HttpPublisher::new(options)?))
}

impl Config for HttpPublisher {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(self.clone()))
    }
}

impl Client for HttpPublisher {}
