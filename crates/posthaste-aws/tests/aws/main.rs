//! Tests against ministack, and against scripted responses for what it does not do.
#![allow(clippy::unwrap_used, reason = "all of it is tests")]

mod emulator;
mod responses;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use posthaste::{BatchOutcome, FailureClass, Publisher, Record};
use posthaste_aws::{AwsOptions, AwsPublisher, Parameters};

/// A publisher with dummy credentials for a server on loopback.
fn publisher(url: &str, address: impl std::fmt::Display, timeout: Duration) -> AwsPublisher {
    let mut settings = Parameters::default();
    settings.push("endpoint", format!("http://{address}"));
    settings.push("region", "us-east-1");
    settings.push("access_key_id", "test");
    settings.push("secret_access_key", "s3cret");
    AwsPublisher::new(AwsOptions::from_settings(url, settings).unwrap().publish_timeout(timeout))
}

/// Publishes a batch, and returns the result of each record that has one.
async fn publish_batch(publisher: &AwsPublisher, records: &[Record]) -> Vec<Result<(), FailureClass>> {
    let records: Vec<_> = records.iter().cloned().map(Arc::new).collect();
    match publisher.publish_batch(&records).await {
        BatchOutcome::Each(results) => {
            results.into_iter().map(|it| it.map_err(|error| error.class())).collect()
        }
        other => panic!("{other:?}"),
    }
}
