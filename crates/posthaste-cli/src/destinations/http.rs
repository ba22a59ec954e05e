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
    settings: &[SETTINGS, OAUTH, BATCHES, TLS, CLOUD_EVENTS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("secret", Type::Secrets),
    ("token", Type::Secret),
    ("headers", Type::Headers),
    ("headers_file", Type::Text),
    ("unavailable_statuses", Type::List),
    ("keep_error_body", Type::Bool),
    ("max_message_bytes", Type::Integer),
    ("batch_bytes", Type::Integer),
    ("connect_timeout", Type::Duration),
    ("proxy", Type::Secret),
];

const OAUTH: &[Setting] = &[
    ("oauth_token_url", Type::Text),
    ("oauth_client_id", Type::Text),
    ("oauth_client_id_file", Type::Text),
    ("oauth_client_secret", Type::Secret),
    ("oauth_client_auth", Type::Text),
    ("oauth_scope", Type::List),
    ("oauth_audience", Type::Text),
    ("oauth_params", Type::Map),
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
