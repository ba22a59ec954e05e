//! A failed request, and what becomes of its record.

use std::time::{Duration, Instant};

use super::breaker::{backoff, requested_delay};
use super::decision::{Decision, RetryDelay};
use crate::publisher::{FailureClass, PublishError};
use crate::relay::engine::protocol::Attempt;
use crate::relay::scope::Scope;
use crate::retry::RetryPolicy;

/// The longest backoff of a message whose failures cost no attempts.
const MAX_MESSAGE_BACKOFF: Duration = Duration::from_mins(1);

/// What to do with a record whose publish failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It waits in memory for the outage to end, or for a smaller batch.
    Requeue,
    /// The retry policy applies, with this many more attempts counted.
    Count(u32),
    /// It is rescheduled in the table without counting an attempt.
    Reschedule { after: Duration, is_awaited: bool },
}

/// A request that failed.
#[derive(Clone, Copy)]
pub(super) struct FailedRequest<'a> {
    pub(super) attempt: &'a Attempt,
    /// The scope that has the evidence.
    pub(super) scope: Scope,
    pub(super) error: &'a PublishError,
    /// The number of this event.
    pub(super) number: u64,
    pub(super) now: Instant,
}

impl FailedRequest<'_> {
    /// What has failed: the whole scope, or the part of it that only the record's key uses.
    pub(super) fn part(self) -> Scope {
        self.attempt.queue_key.scope
    }

    pub(super) fn is_batch(self) -> bool {
        !self.attempt.followers.is_empty()
    }

    /// Whether the failure is judged by the evidence, and not by its class alone.
    pub(super) fn needs_evidence(self) -> bool {
        self.error.scope().is_some() && self.error.class() != FailureClass::Rejected
    }

    /// What a decision means for the record. `failures` includes this one.
    pub(super) fn verdict(
        self,
        decision: Decision,
        failures: u32,
        retry: &RetryPolicy,
        random: &mut fastrand::Rng,
    ) -> Verdict {
        let requested = requested_delay(self.error);
        let (after, is_awaited) = match decision.delay {
            RetryDelay::Outage => return Verdict::Requeue,
            RetryDelay::Fixed(after) => (after, false),
            RetryDelay::Awaited(after) => (after, true),
            // Only a delay that the destination asked for is worth a write for each key of a batch.
            _ if self.is_batch() && requested.is_none() => return Verdict::Requeue,
            RetryDelay::Backoff { is_awaited } => {
                (backoff(failures, MAX_MESSAGE_BACKOFF, random), is_awaited)
            }
            RetryDelay::Policy if self.is_batch() => (Duration::ZERO, false),
            RetryDelay::Policy if decision.cost > 0 => return Verdict::Count(decision.cost),
            // The breaker paces the repeats, so this delay need not grow.
            RetryDelay::Policy => (retry.delay(self.attempt.record.attempt(), random), false),
        };
        Verdict::Reschedule { after: after.max(requested.unwrap_or_default()), is_awaited }
    }
}
