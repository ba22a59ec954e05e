//! The health of a destination as a whole, or of one target.

use std::time::{Duration, Instant};

use super::breaker::Breaker;
use super::decision::MAX_BACKOFF;
use crate::relay::group::RetryScore;

#[derive(Debug, Default)]
pub(super) struct Circuit {
    /// Set from a failure until a success.
    pub(super) breaker: Option<Breaker>,
    pub(super) retries: Retries,
    /// Whether rows were left to the next sweep since a record was accepted.
    pub(super) has_swept_rows: bool,
}

impl Circuit {
    /// The breaker, if it paces repeats or first tries, as `is_repeat` selects.
    pub(super) fn blocker(&self, is_repeat: bool) -> Option<&Breaker> {
        self.breaker.as_ref().filter(|breaker| breaker.blocks(is_repeat))
    }
}

/// The requests for messages that have failed before, and how the latest ones have fared.
#[derive(Debug, Default)]
pub(super) struct Retries {
    pub(super) in_flight: usize,
    /// The slots that successes have earned.
    earned: usize,
    pub(super) score: RetryScore,
    /// Until when a retry-after is taken to concern only its message.
    delayed_singly_until: Option<Instant>,
}

impl Retries {
    /// The slots that retries may use, if those that keep failing get this many.
    pub(super) fn share(&self, least: usize) -> usize {
        least + self.earned
    }

    pub(super) fn accepted(&mut self, limit: usize) {
        self.earned = limit.min(self.earned + 1);
        self.score.accepted();
    }

    /// `delay` is what the target has asked for.
    pub(super) fn failed(&mut self, is_passed_over: bool, delay: Option<Duration>, now: Instant) {
        self.earned /= 2;
        if is_passed_over {
            self.score.passed_over();
            // The message returns within this time, and renews the evidence.
            let until = delay.map(|delay| now + delay.max(MAX_BACKOFF) * 2);
            self.delayed_singly_until = self.delayed_singly_until.max(until);
        }
    }

    /// Whether the target keeps asking single messages to wait while it accepts the others.
    pub(super) fn are_delayed_singly(&self, now: Instant) -> bool {
        !self.score.may_be_busy() && Some(now) < self.delayed_singly_until
    }
}
