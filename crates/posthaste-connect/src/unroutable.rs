//! The failure class of a missing or forbidden topic, subject or stream.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::{Clock, PublishError, Record, SystemClock};
use tokio::time::Instant;

use crate::{GracePeriods, Template};

const GRACE_PERIOD: Duration = Duration::from_mins(15);

/// Classifies records whose topic, subject or stream is missing or forbidden.
///
/// If all records have the same target, the destination is unavailable. Otherwise only that record fails, and its
/// attempts count after a grace period of 15 minutes.
pub struct UnroutablePolicy {
    has_one_target: bool,
    periods: Mutex<GracePeriods>,
    hasher: RandomState,
}

impl UnroutablePolicy {
    /// The policy for targets that are rendered from `template`.
    pub fn new(template: &Template) -> Self {
        Self {
            has_one_target: template.as_literal().is_some(),
            periods: Mutex::new(GracePeriods::new(GRACE_PERIOD, Instant::now())),
            hasher: RandomState::new(),
        }
    }

    /// The error for a record that could not be routed to `target`.
    pub fn error(&self, record: &Record, target: &str, reason: String) -> PublishError {
        if self.has_one_target {
            return PublishError::unavailable(reason);
        }
        let age = SystemClock.now().duration_since(record.enqueued_at).ok();
        match self.periods().returned(self.hasher.hash_one(target), record.id, age, Instant::now()) {
            Some(delay) => PublishError::within_grace_period(delay, reason),
            None => PublishError::failed(reason),
        }
    }

    /// Records a success, so that the target's next failure starts a new grace period.
    pub fn published(&self, record: &Record, target: &str) {
        // Only a retry can end a grace period.
        if record.held_back {
            self.periods().routed(self.hasher.hash_one(target), record.id);
        }
    }

    fn periods(&self) -> MutexGuard<'_, GracePeriods> {
        self.periods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
