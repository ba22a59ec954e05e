//! A destination that fails in every way a publisher can.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fastrand::Rng;
use posthaste::{FailureScope, PublishError, Publisher, Record};
use tokio::time::sleep;

use super::config::{Config, Weather, pick};
use super::oracle::{Health, Oracle, Publish, Response};
use crate::shared::Shared;

pub(super) const PUBLISH_TIMEOUT: Duration = Duration::from_millis(600);
const SLOW: Duration = Duration::from_millis(500);

pub(super) struct FaultyPublisher {
    pub(super) config: Arc<Config>,
    pub(super) oracle: Shared<Oracle>,
    pub(super) rng: Shared<Rng>,
    pub(super) relay: usize,
    pub(super) destination: usize,
}

/// Reports the end of a publish, even if its future is dropped.
struct Guard<'a> {
    oracle: &'a Shared<Oracle>,
    publish: Publish,
    response: Response,
}

impl Guard<'_> {
    fn set_response(&mut self, response: Response) {
        self.response = response;
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.oracle.lock().responded(self.publish, self.response);
    }
}

impl FaultyPublisher {
    fn health(&self) -> Health {
        self.oracle.lock().health[self.destination]
    }
}

#[async_trait]
impl Publisher for FaultyPublisher {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let publish = self.oracle.lock().publishing(self.relay, self.destination, &record);
        let mut guard = Guard { oracle: &self.oracle, publish, response: Response::Cancelled };
        let mut rng = self.rng.lock().fork();
        if self.health() == Health::Slow {
            sleep(SLOW).await;
        } else if self.config.publish_ms > 0 {
            sleep(Duration::from_millis(rng.u64(1..=self.config.publish_ms))).await;
        }
        let roll = (self.config.weather != Weather::Calm).then(|| rng.u8(..200));
        let delay = Duration::from_millis(rng.u64(..100));
        // A message that has failed is likely to fail again, so that some use up their attempts.
        let fails_again = roll.is_some() && record.attempts > 0 && rng.u8(..3) == 0;
        let target = self.oracle.lock().target(record.id);
        let scope = pick(&mut rng, &[FailureScope::Target, FailureScope::Unknown]);
        let (response, result) = match (self.health(), if fails_again { Some(10) } else { roll }) {
            (Health::PartlyDown, _) if target == Some(0) => {
                (Response::Refused, Err(PublishError::throttled(None, "target down")))
            }
            (Health::Full, _) => (Response::Refused, Err(PublishError::backpressure(SLOW + delay, "full"))),
            (Health::Down, _) | (_, Some(0..3)) => {
                (Response::Refused, Err(PublishError::unavailable("down")))
            }
            (_, Some(3..5)) => (Response::Refused, Err(PublishError::throttled(Some(delay), "throttled"))),
            (_, Some(5..10)) => (Response::Refused, Err(PublishError::backpressure(delay, "full"))),
            (_, Some(10..24)) => (Response::Failed, Err(PublishError::failed("failed"))),
            (_, Some(24..27)) => (Response::Rejected, Err(PublishError::rejected("rejected"))),
            (_, Some(27)) => {
                guard.set_response(Response::Failed);
                // Unlike `panic!`, this prints nothing.
                std::panic::resume_unwind(Box::new("the publisher panics"));
            }
            (_, Some(28)) => {
                guard.set_response(Response::Failed);
                sleep(PUBLISH_TIMEOUT * 2).await;
                (Response::Failed, Err(PublishError::failed("timed out")))
            }
            _ => (Response::Acknowledged, Ok(())),
        };
        guard.set_response(response);
        // Without a scope, `unavailable` concerns the whole destination.
        let has_scope = |error: &PublishError| target.is_some() && error.reason() != "down";
        result.map_err(|error| if has_scope(&error) { error.with_scope(scope) } else { error })
    }

    fn target(&self, record: &Record) -> Option<String> {
        self.oracle.lock().target(record.id).map(|target| target.to_string())
    }

    fn latency_limit(&self) -> Option<Duration> {
        (self.config.targets > 0).then_some(Duration::MAX)
    }

    async fn probe(&self) -> Result<(), PublishError> {
        if self.health() == Health::Down { Err(PublishError::unavailable("down")) } else { Ok(()) }
    }
}
