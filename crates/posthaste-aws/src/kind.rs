//! The declaration of SQS and SNS for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::cloud::parse_url;
use posthaste_connect::kind::{BATCHES, Config, Kind, Setting, Spec, Type};
use posthaste_connect::preview::{Preview, remove_credentials};

use crate::publisher::encode;
use crate::{AwsOptions, AwsPublisher};

/// The keys, URL scheme and trace attributes of SQS.
#[cfg(feature = "sqs")]
pub const SQS: Kind = Kind::new("SQS", &["sqs"], "sqs://QUEUE?region=REGION", configure)
    .with_preview(preview)
    .system("aws_sqs")
    .settings(&[SETTINGS, BATCHES]);

/// The keys, URL scheme and trace attributes of SNS.
#[cfg(feature = "sns")]
pub const SNS: Kind = Kind::new("SNS", &["sns"], "sns://arn:aws:sns:REGION:ACCOUNT:TOPIC", configure)
    .with_preview(preview)
    .system("aws.sns")
    .settings(&[SETTINGS, BATCHES]);

const SETTINGS: &[Setting] = &[
    ("region", Type::Text),
    ("endpoint", Type::Text),
    ("access_key_id", Type::Text),
    ("secret_access_key", Type::Secret),
    ("message_group", Type::Text),
    ("deduplication_id", Type::Text),
    ("attribute_headers", Type::List),
    ("max_message_bytes", Type::Integer),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(AwsOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

fn preview(spec: Spec<'_>) -> Result<Preview, Error> {
    let (scheme, resource, mut parameters) = parse_url(spec.url, spec.settings)?;
    remove_credentials(&mut parameters);
    let mut options = AwsOptions::from_parts(&scheme, &resource, parameters)?;

    Ok(Preview::new(std::mem::take(&mut options.overrides), move |record| {
        let entry = encode(0, &record, &options)?;
        let resource = options.resource.address.as_ref().unwrap_or(&options.resource.name);

        let mut address = vec![(options.service.noun, resource.clone())];
        address.extend(options.known_region().map(|region| ("region", region)));
        address.extend(entry.group_id.map(|group| ("message_group", group)));
        Ok(address)
    }))
}

impl Config for AwsOptions {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(AwsPublisher::new(self.clone())))
    }
}
