//! The declaration of Kafka for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::kind::{CLOUD_EVENTS, Config, Kind, Setting, Spec, TLS, Type};
use posthaste_connect::preview::{Preview, SERVER};
use posthaste_connect::{Endpoint, Host, Overrides};

use crate::message::Mapping;
use crate::options::DEFAULT_PORT;
use crate::{KafkaOptions, KafkaPublisher, OAuthOptions};

/// The keys, URL schemes and trace attributes of this destination.
pub const KIND: Kind =
    Kind::new("Kafka", &["kafka", "kafkas", "kafka+ssl"], "kafka://host:9092?topic=events", configure)
        .with_preview(preview)
        .settings(&[SETTINGS, TOKENS, OAuthOptions::SETTINGS, TLS, CLOUD_EVENTS]);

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

const TOKENS: &[Setting] = &[
    ("token", Type::Secret),
    ("token_command", Type::Command),
    ("sasl_extensions", Type::List),
    ("oauth_ca_file", Type::Text),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(KafkaOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

fn preview(spec: Spec<'_>) -> Result<Preview, Error> {
    let Endpoint { hosts, mut parameters, .. } = Endpoint::parse(spec.url, spec.settings)?;
    let mapping = Mapping::take_from(&mut parameters)?;

    Ok(Preview::new(Overrides::take_from(&mut parameters)?, move |record| {
        let mut address =
            vec![(SERVER, Host::canonical_list(&hosts, DEFAULT_PORT)), ("topic", mapping.topic(&record)?)];
        address.extend(mapping.key(&record)?.map(|key| ("key", key)));
        mapping.headers(&record)?;
        Ok(address)
    }))
}

impl Config for KafkaOptions {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(KafkaPublisher::new(self.clone())))
    }
}
