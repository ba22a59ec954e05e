//! The declaration of SQS and SNS for `posthaste relay`.

use std::sync::Arc;

use posthaste::{Error, Publisher};
use posthaste_connect::kind::{BATCHES, Config, Kind, Setting, Spec, Type};

use crate::{AwsOptions, AwsPublisher};

/// The keys, URL scheme and trace attributes of SQS.
#[cfg(feature = "sqs")]
pub const SQS: Kind = Kind::new("SQS", &["sqs"], "sqs://QUEUE?region=REGION", configure)
    .system("aws_sqs")
    .settings(&[SETTINGS, BATCHES]);

/// The keys, URL scheme and trace attributes of SNS.
#[cfg(feature = "sns")]
pub const SNS: Kind = Kind::new("SNS", &["sns"], "sns://arn:aws:sns:REGION:ACCOUNT:TOPIC", configure)
    .system("aws.sns")
    .settings(&[SETTINGS, BATCHES]);

const SETTINGS: &[Setting] = &[
    ("region", Type::Text),
    ("endpoint", Type::Text),
    ("access_key_id", Type::Text),
    ("secret_access_key", Type::Secret),
    ("message_group", Type::Text),
    ("max_message_bytes", Type::Integer),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(AwsOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for AwsOptions {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        Ok(Arc::new(AwsPublisher::new(self.clone())))
    }
}
