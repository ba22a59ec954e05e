//! The stored flag that tells producers whether the relay wants notifications.

use std::time::{Duration, Instant};

/// How long the relay must be busy before the flag is cleared, so that an occasional message causes no write.
const MIN_BUSY: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct IdleFlag {
    stored: bool,
    in_flight: bool,
    last_idle: Instant,
    not_before: Instant,
}

impl IdleFlag {
    pub(super) fn new(now: Instant) -> Self {
        Self { stored: false, in_flight: false, last_idle: now, not_before: now }
    }

    /// The value to store now, if it should change.
    pub(super) fn update(&mut self, is_idle: bool, now: Instant) -> Option<bool> {
        if is_idle {
            self.last_idle = now;
        }

        let has_changed = is_idle != self.stored && (is_idle || now - self.last_idle > MIN_BUSY);
        let starts = has_changed && !self.in_flight && now >= self.not_before;
        self.in_flight |= starts;
        starts.then_some(is_idle)
    }

    pub(super) fn finished(&mut self, succeeded: bool, now: Instant) {
        self.in_flight = false;
        if succeeded {
            self.stored = !self.stored;
        } else {
            self.not_before = now + RETRY_DELAY;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_is_set_at_once_cleared_after_a_while_and_retried() {
        let start = crate::clock::test_instant();
        let mut flag = IdleFlag::new(start);
        // The time, whether the relay is idle, the value to store, and the result of the pending write.
        for (millis, is_idle, expected, result) in [
            (0, true, Some(true), None),
            (0, true, None, Some(false)),
            (999, true, None, None),
            (1_000, true, Some(true), Some(true)),
            (3_000, false, None, None),
            (3_001, false, Some(false), Some(true)),
            (9_000, false, None, None),
        ] {
            let now = start + Duration::from_millis(millis);
            assert_eq!(flag.update(is_idle, now), expected, "at {millis} ms");
            result.into_iter().for_each(|succeeded| flag.finished(succeeded, now));
        }
    }
}
