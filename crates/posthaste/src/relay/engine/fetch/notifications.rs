//! Suspends notifications while they are frequent, because they serialize the producers' commits.
//!
//! A relay's reads do not show all traffic: messages can be scheduled, blocked, or in the lanes of another relay. So the
//! relay judges by the notifications themselves, and asks for them again at intervals to see whether the load has ended.

use std::time::{Duration, Instant};

/// Notifications that are closer together than this add to the excess.
const MIN_SPACING: Duration = Duration::from_millis(50);
/// The excess that begins a suspension. A short burst stays below it.
const FIRST_LIMIT: Duration = MIN_SPACING.saturating_mul(20);
/// The excess that renews a suspension, until `RENEWAL_PERIOD` after its end.
const RENEWAL_LIMIT: Duration = MIN_SPACING.saturating_mul(3);
const RENEWAL_PERIOD: Duration = Duration::from_secs(1);
/// The same for load that comes in bursts.
const RECURRENCE_LIMIT: Duration = MIN_SPACING.saturating_mul(7);
const RECURRENCE_PERIOD: Duration = Duration::from_mins(1);
const SUSPENSION: Duration = Duration::from_secs(3);

/// A leaky bucket of notifications.
#[derive(Debug)]
pub(super) struct NotificationRate {
    excess: Duration,
    last_poll_ended: Instant,
    suspended_until: Option<Instant>,
}

impl NotificationRate {
    pub(super) fn new(now: Instant) -> Self {
        Self { excess: Duration::ZERO, last_poll_ended: now, suspended_until: None }
    }

    /// Records a poll that followed a notification. Its duration does not count as spacing, because all notifications
    /// during a poll are merged into one.
    pub(super) fn record(&mut self, began: Instant, now: Instant) {
        let spacing = began.saturating_duration_since(self.last_poll_ended);
        self.excess = self.excess.saturating_sub(spacing) + MIN_SPACING;
        self.last_poll_ended = now;

        let limit = match self.suspended_until {
            Some(until) if now < until + RENEWAL_PERIOD => RENEWAL_LIMIT,
            Some(until) if now < until + RECURRENCE_PERIOD => RECURRENCE_LIMIT,
            _ => FIRST_LIMIT,
        };
        if self.excess > limit {
            self.excess = Duration::ZERO;
            self.suspended_until = Some(now + SUSPENSION);
        }
    }

    pub(super) fn is_suspended(&self, now: Instant) -> bool {
        self.suspended_until.is_some_and(|until| now < until)
    }
}
