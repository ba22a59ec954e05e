//! A wrapper that logs another publisher's calls.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::{PublishError, Publisher, Record};

use super::log::PublishLog;

/// Wraps a publisher and logs every call.
///
/// ```
/// use posthaste_testkit::{MemoryDestination, RecordingPublisher};
///
/// let publisher = RecordingPublisher::new(MemoryDestination::default());
/// let log = publisher.log().clone();
/// // relay.publisher(publisher) …
/// assert!(log.calls().is_empty());
/// ```
#[derive(Debug, Clone)]
pub struct RecordingPublisher<P> {
    inner: P,
    log: PublishLog,
}

impl<P: Publisher> RecordingPublisher<P> {
    /// Wraps a publisher.
    pub fn new(inner: P) -> Self {
        Self { inner, log: PublishLog::default() }
    }

    /// The call log.
    pub fn log(&self) -> &PublishLog {
        &self.log
    }
}

#[async_trait]
impl<P: Publisher> Publisher for RecordingPublisher<P> {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let call = self.log.begin(&record);
        call.follow(self.inner.publish(record)).await
    }

    fn timeout_error(&self) -> PublishError {
        self.inner.timeout_error()
    }

    fn target(&self, record: &Record) -> Option<String> {
        self.inner.target(record)
    }

    fn latency_limit(&self) -> Option<Duration> {
        self.inner.latency_limit()
    }

    async fn probe(&self) -> Result<(), PublishError> {
        self.inner.probe().await
    }
}
