//! What a failure means for its message: whether it uses an attempt, and how long it waits. `docs/retries.md` has the table.

use std::time::Duration;

use crate::publishers::{FailureCause, FailureClass, FailureScope, PublishError};
use crate::relay::group::Blame;
use crate::relay::retry::RetryPolicy;

/// The longest backoff while a target accepts nothing. Delivery resumes within it.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The first and the longest backoff of a message whose failures use no attempts.
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
pub(super) const MAX_BACKOFF: Duration = Duration::from_mins(1);
/// A request that times out may occupy a worker for long, so its backoff begins this many doublings later.
const TIMEOUT_DOUBLINGS: u32 = 3;
/// A drain waits for a message that the target refuses alone until it has failed this often.
const AWAITED_FAILURES: u32 = 6;
/// A shorter retry-after is ignored, and a longer one is capped.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(10);
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

/// What to do with a record whose publish failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It waits in memory for the destination to be reachable, or for a smaller batch.
    Requeue,
    /// Its row gets the error, and `cost` more attempts. It waits there for a retry, unless it has none left.
    Store { cost: u32, after: Duration, is_awaited: bool },
}

/// What is known about a message that has failed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Facts {
    pub(super) blame: Blame,
    /// It is blamed, and has failed before. A first failure may be the start of an outage.
    pub(super) is_own: bool,
    /// The target has accepted another message since its previous attempt.
    pub(super) is_passed_over: bool,
    /// The number of its earlier failures, and of its attempts.
    pub(super) failures: u32,
    pub(super) attempts: u32,
    /// Its first failures, which count too if this one is its own.
    pub(super) owed: u32,
    /// Whether the grace period that applies to the failure is over.
    pub(super) is_overdue: bool,
    /// The bound of the backoff after its latest failure that used no attempt.
    pub(super) backoff: Duration,
}

/// The delay that the destination asked for, within limits.
pub(super) fn requested_delay(error: &PublishError) -> Option<Duration> {
    error.retry_after().filter(|delay| *delay >= MIN_RETRY_AFTER).map(|delay| delay.min(MAX_RETRY_AFTER))
}

/// A random time between half of a bound and the bound.
pub(super) fn backoff(bound: Duration, random: &mut fastrand::Rng) -> Duration {
    bound.mul_f64(0.5 + random.f64() / 2.0)
}

/// Whether the whole destination takes nothing, so that the failure says nothing about the message.
pub(super) fn is_unreachable(error: &PublishError) -> bool {
    error.scope().is_none() && !matches!(error.class(), FailureClass::Failed | FailureClass::Rejected)
}

/// Whether a failure is judged by what its target does with other messages, and not by its class alone.
pub(super) fn needs_evidence(error: &PublishError) -> bool {
    error.scope().is_some() && error.class() != FailureClass::Rejected
}

/// Whether a run of such failures means that the target wants fewer requests. Other errors often concern one kind of message.
pub(super) fn is_refusal(error: &PublishError) -> bool {
    let is_plain_error = error.class() == FailureClass::Failed
        && error.cause() != FailureCause::Busy
        && error.scope() == Some(FailureScope::Unknown)
        && requested_delay(error).is_none();
    !is_plain_error && error.cause() != FailureCause::Timeout
}

/// Whether a failure can use an attempt.
pub(super) fn may_count(error: &PublishError) -> bool {
    let is_throttled = matches!(error.class(), FailureClass::Throttled { .. });
    !is_throttled && error.cause() != FailureCause::Busy && error.backpressure_delay().is_none()
}

impl Facts {
    /// The facts and the cost of a failure that is judged by its class alone.
    pub(super) fn by_class(attempts: u32, error: &PublishError) -> (Self, u32) {
        let facts = Self {
            blame: Blame::None,
            is_own: false,
            is_passed_over: false,
            failures: 0,
            attempts,
            owed: 0,
            is_overdue: false,
            backoff: Duration::ZERO,
        };
        (facts, (error.backpressure_delay().is_none() && !is_unreachable(error)).into())
    }

    /// The attempts that a failure uses.
    pub(super) fn cost(&self, error: &PublishError, has_grace: bool) -> u32 {
        match error.cause() {
            _ if !may_count(error) => 0,
            FailureCause::Unroutable(_) if has_grace => self.is_overdue.into(),
            _ if self.is_own && error.scope() == Some(FailureScope::Unknown) => 1 + self.owed,
            _ => (error.class() == FailureClass::Failed && self.is_overdue).into(),
        }
    }

    /// The bound of the backoff after a failure that uses no attempt. It grows further only while other messages succeed.
    pub(super) fn next_backoff(&self, error: &PublishError) -> Duration {
        let longest = match error.cause() {
            // The request has taken long already, or the cause is expected to pass.
            FailureCause::Timeout | FailureCause::Unroutable(_) => MAX_PAUSE / 2,
            _ if error.backpressure_delay().is_some() => MAX_PAUSE / 2,
            _ if self.blame == Blame::Fresh => MAX_BACKOFF,
            _ => MAX_PAUSE,
        };
        (self.backoff * 2).clamp(FIRST_BACKOFF, longest)
    }

    /// The verdict for a single record whose failure uses `cost` attempts.
    pub(super) fn verdict(
        &self,
        error: &PublishError,
        cost: u32,
        retry: &RetryPolicy,
        random: &mut fastrand::Rng,
    ) -> Verdict {
        let next = self.attempts.saturating_add(1);
        let cost =
            (1..cost).find(|part| retry.is_exhausted(self.attempts.saturating_add(*part))).unwrap_or(cost);
        let attempts = self.attempts.saturating_add(cost);
        let is_error = error.class() == FailureClass::Failed;

        let own = backoff(self.next_backoff(error), random);
        let after = match error.backpressure_delay() {
            Some(delay) if needs_evidence(error) => delay.max(own),
            Some(delay) => delay,
            None if cost == 0 && is_error => own.max(retry.delay(next, random)).min(MAX_PAUSE),
            None if cost == 0 => own,
            None if error.cause() == FailureCause::Timeout => {
                retry.delay(attempts.saturating_add(TIMEOUT_DOUBLINGS), random)
            }
            None => retry.delay(attempts, random),
        };

        let may_pass = self.blame == Blame::None || self.failures + 1 < AWAITED_FAILURES;
        let after = after.max(requested_delay(error).unwrap_or_default());
        Verdict::Store { cost, after, is_awaited: !is_error && cost == 0 && may_pass }
    }
}

/// The verdict for the first record of each key of a batch. Only a delay that the destination asked for is worth those writes.
pub(super) fn batch_verdict(error: &PublishError) -> Verdict {
    match requested_delay(error).max(error.backpressure_delay()).filter(|_| !is_unreachable(error)) {
        Some(after) => Verdict::Store { cost: 0, after, is_awaited: error.class() != FailureClass::Failed },
        None => Verdict::Requeue,
    }
}

#[cfg(test)]
mod tests;
