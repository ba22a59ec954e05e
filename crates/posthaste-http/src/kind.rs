//! The declaration of webhooks for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Finding, Publisher};
use posthaste_connect::kind::{BATCHES, CLOUD_EVENTS, Config, Kind, Setting, Spec, TLS, Type};

use crate::{HttpOptions, HttpPublisher, OAuthOptions};

/// The keys, URL schemes and trace attributes of this destination.
pub const KIND: Kind = Kind::new("HTTP", &["http", "https"], "https://host/path", configure).settings(&[
    SETTINGS,
    OAuthOptions::SETTINGS,
    BATCHES,
    TLS,
    CLOUD_EVENTS,
]);

const SETTINGS: &[Setting] = &[
    ("secret", Type::Secrets),
    ("token", Type::Secret),
    ("headers", Type::Headers),
    ("headers_file", Type::Text),
    ("literal_headers", Type::List),
    ("unavailable_statuses", Type::List),
    ("keep_error_body", Type::Bool),
    ("max_message_bytes", Type::Integer),
    ("batch_bytes", Type::Integer),
    ("connect_timeout", Type::Duration),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    let options = HttpOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout);
    // It connects only when it is used.
    Ok(Box::new(HttpPublisher::without_logging(options)?))
}

impl Config for HttpPublisher {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        self.log_warnings();
        Ok(Arc::new(self.clone()))
    }

    fn warnings(&self) -> Vec<Finding> {
        self.header_warnings().to_vec()
    }
}
