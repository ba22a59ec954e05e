//! The declaration of Pub/Sub for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::cloud::parse_url;
use posthaste_connect::kind::{BATCHES, Config, Kind, Setting, Spec, TLS, Type};
use posthaste_connect::preview::Preview;
use posthaste_connect::{Overrides, invalid};

use crate::options::parse_topic;
use crate::{PubSubOptions, PubSubPublisher, message};

/// The keys, URL schemes and trace attributes of this destination.
pub const KIND: Kind = Kind::new("Pub/Sub", &["pubsub"], "pubsub://PROJECT/TOPIC?region=REGION", configure)
    .with_preview(preview)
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
    let options = PubSubOptions::from_settings(spec.url, spec.settings)?;
    if !options.has_location() {
        return Err(invalid(
            "region or endpoint is required, as in pubsub://PROJECT/TOPIC?region=europe-west1, because Pub/Sub keeps the \
             order of a key only within one region",
        ));
    }
    Ok(Box::new(options.publish_timeout(spec.publish_timeout)))
}

fn preview(spec: Spec<'_>) -> Result<Preview, Error> {
    let (_, resource, mut parameters) = parse_url(spec.url, spec.settings)?;
    let topic = parse_topic(&resource)?;

    Ok(Preview::new(Overrides::take_from(&mut parameters)?, move |record| {
        message::encode(&record)?;
        Ok(vec![("topic", topic.clone())])
    }))
}

impl Config for PubSubOptions {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(PubSubPublisher::new(self.clone())))
    }
}
