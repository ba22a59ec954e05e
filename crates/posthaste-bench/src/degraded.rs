//! Adverse conditions. `--messages` always counts the messages that are delivered.

use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use posthaste::{
    Destination, LeaseRequest, PublishError, Publisher, Record, RelayBuilder, RelayId, RetryPolicy,
    publish_fn,
};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::backend::Backend;
use crate::generator::{EVENT_TYPE, number_of};
use crate::recorder::Recorder;

/// The delay of a delayed message, and the backoff of a failed one.
pub(crate) const DELAY: Duration = Duration::from_millis(1);
/// The event type and aggregate type of messages that must not be delivered.
pub(crate) const BACKLOG_TYPE: &str = "bench.backlog";
const HEALTHY: &str = "healthy";
const DEGRADED: &str = "degraded";

/// An adverse condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Degraded {
    /// Every message is delayed by 1 ms
    Delayed,
    /// 10 % of the messages fail once
    Failing,
    /// The backlog waits for one delayed message with the same key
    BlockedKey,
    /// The backlog waits for a second destination, which is paused
    Paused,
    /// The backlog waits for a second destination, which is unavailable
    Unavailable,
    /// Another transaction has inserted the backlog and stays open (PostgreSQL and MySQL)
    Uncommitted,
}

impl Degraded {
    /// The default backlog, as a multiple of the delivered messages.
    pub(crate) fn backlog_factor(self) -> u64 {
        match self {
            Self::Delayed | Self::Failing => 0,
            Self::Paused | Self::Unavailable | Self::Uncommitted => 1,
            Self::BlockedKey => 10,
        }
    }

    /// The number of retries in a correct run.
    pub(crate) fn retries(self, messages: u64) -> u64 {
        if self == Self::Failing { (0..messages).filter(|number| fails(*number)).count() as u64 } else { 0 }
    }

    /// Prepares a filled outbox.
    pub(crate) async fn prepare(self, backend: &dyn Backend) -> Result<(), Error> {
        if self == Self::Paused {
            // Only a destination that a relay has served can be paused.
            let (store, relay) = (backend.store()?, RelayId::random());
            let request = LeaseRequest::new(relay, Duration::from_mins(1));
            store.lease(&LeaseRequest { destinations: vec![DEGRADED.to_owned()], ..request }).await?;
            store.leave(relay).await?;
            store.set_paused(DEGRADED, true).await?;
        }
        tokio::time::sleep(DELAY).await;
        Ok(())
    }

    /// Gives a relay its destinations.
    pub(crate) fn configure(self, builder: RelayBuilder, recorder: Arc<Recorder>) -> RelayBuilder {
        let second = match self {
            Self::Delayed | Self::BlockedKey | Self::Uncommitted => return builder.publisher(recorder),
            Self::Failing => {
                return builder.publisher(FailingOnce(recorder)).retry(RetryPolicy::fixed(DELAY));
            }
            Self::Paused => Destination::new(DEGRADED, recorder.clone()),
            Self::Unavailable => Destination::new(
                DEGRADED,
                publish_fn(|_| async {
                    Err::<(), _>(PublishError::unavailable("outage injected by the benchmark"))
                }),
            ),
        };
        builder
            .destination(Destination::new(HEALTHY, recorder))
            .destination(second)
            .route(EVENT_TYPE, HEALTHY)
            .route(BACKLOG_TYPE, DEGRADED)
    }
}

/// Picks one message of every ten, at a varying offset so that the failures spread over all keys.
fn fails(number: u64) -> bool {
    fastrand::Rng::with_seed(number / 10).u64(..10) == number % 10
}

struct FailingOnce(Arc<Recorder>);

#[async_trait::async_trait]
impl Publisher for FailingOnce {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        if record.attempts == 0 && record.payload.as_deref().map(number_of).is_some_and(fails) {
            return Err(PublishError::failed("failure injected by the benchmark"));
        }
        self.0.publish(record).await
    }

    fn target(&self, record: &Record) -> Option<String> {
        self.0.target(record)
    }

    fn latency_limit(&self) -> Option<Duration> {
        self.0.latency_limit()
    }

    async fn probe(&self) -> Result<(), PublishError> {
        self.0.probe().await
    }
}
