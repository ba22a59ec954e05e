//! Amazon SQS and SNS.

use std::sync::Arc;

use posthaste::{Error, Finding, PublishError, async_trait};
use posthaste_aws::{AwsOptions, AwsPublisher};

use super::kind::{Client, Config, Kind, Spec};
use super::setting::{BATCHES, Setting, Type};
use crate::failure::Failure;

#[cfg(feature = "sqs")]
pub(super) const SQS: Kind = Kind {
    name: "SQS",
    schemes: &["sqs"],
    example: "sqs://QUEUE?region=REGION",
    settings: &[SETTINGS, BATCHES],
    configure,
};

#[cfg(feature = "sns")]
pub(super) const SNS: Kind = Kind {
    name: "SNS",
    schemes: &["sns"],
    example: "sns://TOPIC-ARN",
    settings: &[SETTINGS, BATCHES],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("region", Type::Text),
    ("endpoint", Type::Text),
    ("access_key_id", Type::Text),
    ("secret_access_key", Type::Secret),
    ("max_message_bytes", Type::Integer),
    ("proxy", Type::Secret),
];

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    Ok(Box::new(AwsOptions::from_settings(spec.url, spec.settings)?.publish_timeout(spec.publish_timeout)))
}

impl Config for AwsOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(AwsPublisher::new(self.clone())))
    }
}

#[async_trait]
impl Client for AwsPublisher {
    async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        AwsPublisher::diagnose(self).await
    }
}
