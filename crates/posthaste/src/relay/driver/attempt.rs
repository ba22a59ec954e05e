//! One call to a publisher.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;
use tracing::Instrument;

use super::shared::Shared;
use super::tasks::store_call;
use crate::publisher::{HANDLER_PANICKED, PublishError};
use crate::relay::engine::protocol::{Attempt, AttemptResult};
use crate::relay::failpoint;
use crate::store::{BeginAttempt, RelayId};

pub(super) struct Attempted {
    pub(super) attempt: Attempt,
    pub(super) result: AttemptResult,
    pub(super) took: Duration,
}

/// Publishes a record within the publish timeout. A panic of the publisher becomes a failure.
pub(super) async fn run(shared: Arc<Shared>, relay: RelayId, attempt: Attempt) -> Attempted {
    let began = Instant::now();
    if attempt.suspect
        && let Err(result) = persist(&shared, relay, &attempt).await
    {
        return Attempted { attempt, result, took: began.elapsed() };
    }
    failpoint::hit(failpoint::BEFORE_PUBLISH);
    let (record, destination) = (attempt.record.clone(), &shared.config.destinations[attempt.dest]);
    #[cfg(feature = "opentelemetry-0_33")]
    let span = crate::telemetry::publish_span(&record);
    #[cfg(not(feature = "opentelemetry-0_33"))]
    let span = tracing::debug_span!(
        "publish", id = %record.id, event_type = record.event_type, attempt = record.attempt(), destination = destination.name
    );
    // The timeout is inside, so that a panic while it drops the future is caught too.
    let publish = async {
        failpoint::hit(failpoint::IN_PUBLISH);
        let publisher = &shared.publishers[attempt.dest];
        let result = tokio::time::timeout(destination.publish_timeout, publisher.publish(record)).await;
        result.unwrap_or_else(|_elapsed| Err(publisher.timeout_error()))
    };
    let result = match AssertUnwindSafe(publish.instrument(span)).catch_unwind().await {
        Ok(Ok(())) => AttemptResult::Published,
        Ok(Err(error)) => AttemptResult::Failed(error),
        Err(_panic) => AttemptResult::Failed(PublishError::failed(HANDLER_PANICKED)),
    };
    failpoint::hit(failpoint::AFTER_PUBLISH);
    Attempted { attempt, result, took: began.elapsed() }
}

/// Checks within the publish timeout whether a destination can be reached.
pub(super) async fn probe(shared: Arc<Shared>, dest: usize) -> (usize, bool) {
    let timeout = shared.config.destinations[dest].publish_timeout;
    let probe = async { tokio::time::timeout(timeout, shared.publishers[dest].probe()).await };
    (dest, matches!(AssertUnwindSafe(probe).catch_unwind().await, Ok(Ok(Ok(())))))
}

/// Counts an attempt in the table before it is made.
async fn persist(shared: &Shared, relay: RelayId, attempt: &Attempt) -> Result<(), AttemptResult> {
    let request = BeginAttempt { relay, record: attempt.record_ref(), attempts: attempt.record.attempt() };
    let store = shared.store.clone();
    failpoint::hit(failpoint::BEFORE_BEGIN_ATTEMPT);
    let result = store_call(async move { store.begin_attempt(&request).await }).await;
    failpoint::hit(failpoint::AFTER_BEGIN_ATTEMPT);
    match result {
        Ok(true) => Ok(()),
        Ok(false) => Err(AttemptResult::Refused),
        Err(error) => {
            shared.store_failed("begin attempt", &error);
            Err(AttemptResult::NotStarted)
        }
    }
}
