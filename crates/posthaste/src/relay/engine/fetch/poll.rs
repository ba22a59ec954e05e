//! When to look for new rows.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const MIN_BACKOFF: Duration = Duration::from_millis(2);
const MAX_BACKOFF: Duration = Duration::from_millis(16);
/// Not zero, because virtual time advances only while every task waits.
const IMMEDIATE: Duration = Duration::from_micros(1);
/// After this many empty polls the relay is idle.
const IDLE_POLLS: u32 = 64;
/// The same after a notification.
const POLLS_AFTER_HINT: u32 = 8;
/// Each productive fetch allows one empty poll without backoff, up to this many.
const MAX_CREDIT: u32 = 64;
/// Later retries are found by the idle poll.
const MAX_RETRY_TIMERS: usize = 4_096;

/// Polls immediately after work, then backs off, and after about a second polls at the idle interval.
#[derive(Debug)]
pub(super) struct Poll {
    idle_interval: Duration,
    empty_polls: u32,
    credit: u32,
    at: Instant,
    retries: BTreeSet<Instant>,
}

impl Poll {
    pub(super) fn new(idle_interval: Duration, now: Instant) -> Self {
        Self { idle_interval, empty_polls: 0, credit: 0, at: now, retries: BTreeSet::new() }
    }

    pub(super) fn at(&self) -> Instant {
        self.retries.first().map_or(self.at, |retry| self.at.min(*retry))
    }

    /// Whether it is time to poll. It stays so until the result is reported.
    pub(super) fn is_due(&mut self, now: Instant) -> bool {
        while self.retries.first().is_some_and(|retry| *retry <= now) {
            self.retries.pop_first();
            self.at = now;
        }
        self.at <= now
    }

    pub(super) fn found_work(&mut self, now: Instant) {
        self.empty_polls = 0;
        self.credit = (self.credit + 1).min(MAX_CREDIT);
        self.soon(now);
    }

    pub(super) fn polled(&mut self, is_empty: bool, now: Instant) {
        self.at = now + IMMEDIATE;
        if !is_empty {
            return;
        }
        if let Some(credit) = self.credit.checked_sub(1) {
            self.credit = credit;
            return;
        }
        self.empty_polls = self.empty_polls.saturating_add(1);
        let backoff = MIN_BACKOFF.saturating_mul(1 << (self.empty_polls / 2).min(3)).min(MAX_BACKOFF);
        self.at = now + if self.is_idle() { self.idle_interval } else { backoff.min(self.idle_interval) };
    }

    pub(super) fn soon(&mut self, now: Instant) {
        self.at = self.at.min(now + IMMEDIATE);
    }

    pub(super) fn hint(&mut self, now: Instant) {
        self.empty_polls = self.empty_polls.min(IDLE_POLLS - POLLS_AFTER_HINT);
        self.at = now;
    }

    pub(super) fn add_retry(&mut self, at: Instant) {
        self.retries.insert(at);
        if self.retries.len() > MAX_RETRY_TIMERS {
            self.retries.pop_last();
        }
    }

    pub(super) fn retries_known(&self) -> usize {
        self.retries.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.empty_polls >= IDLE_POLLS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_back_off_and_reset_after_work() {
        let now = crate::clock::test_instant();
        let idle = Duration::from_millis(250);
        let mut poll = Poll::new(idle, now);
        let mut waits = Vec::new();
        for _ in 0..IDLE_POLLS {
            poll.polled(true, now);
            waits.push(poll.at() - now);
        }
        assert_eq!(waits[0], MIN_BACKOFF);
        assert!(waits.windows(2).all(|pair| pair[0] <= pair[1]), "{waits:?}");
        assert!(waits.contains(&MAX_BACKOFF));
        assert_eq!(waits.last(), Some(&idle));
        assert!(poll.is_idle());
        poll.found_work(now);
        assert_eq!(poll.at() - now, IMMEDIATE);
        assert!(!poll.is_idle());
    }

    #[test]
    fn a_pause_in_much_work_is_not_slept_through() {
        let now = crate::clock::test_instant();
        let mut poll = Poll::new(Duration::from_secs(1), now);
        let waits = |poll: &mut Poll, worked| {
            (0..worked).for_each(|_| poll.found_work(now));
            let mut wait = || {
                poll.polled(true, now);
                poll.at() - now
            };
            (0..100).map_while(|_| Some(wait()).filter(|wait| *wait == IMMEDIATE)).count()
        };
        assert_eq!([1, 5, 1_000].map(|worked| waits(&mut poll, worked)), [1, 5, 64]);
    }

    #[test]
    fn a_known_due_time_is_not_slept_through() {
        let now = crate::clock::test_instant();
        let mut poll = Poll::new(Duration::from_secs(1), now);
        (0..IDLE_POLLS).for_each(|_| poll.polled(true, now));
        poll.add_retry(now + MIN_BACKOFF * 7);
        poll.add_retry(now + MIN_BACKOFF * 9);
        assert_eq!(poll.at(), now + MIN_BACKOFF * 7);
        assert!(poll.is_due(now + MIN_BACKOFF * 7));
        poll.polled(true, now);
        assert!(!poll.is_due(now + MIN_BACKOFF * 8), "it is asked for once");
        assert_eq!(poll.at(), now + MIN_BACKOFF * 9, "the next one is remembered");
    }
}
