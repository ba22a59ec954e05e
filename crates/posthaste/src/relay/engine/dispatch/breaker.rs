//! Circuit breaker for one destination.

use std::time::{Duration, Instant};

use crate::publisher::FailureClass;
use crate::relay::engine::protocol::{Outage, Ticket};
use crate::retry::full_jitter;

const FIRST_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// A shorter retry-after is ignored, and a longer one is capped.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(10);
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Closed,
    Open(Outage),
    /// One attempt tests whether the destination is back.
    HalfOpen(Outage, Option<Ticket>),
}

#[derive(Debug, Default)]
pub(super) struct Breaker {
    state: State,
    failures: u32,
}

impl Breaker {
    pub(super) fn may_start(&self) -> bool {
        matches!(self.state, State::Closed | State::HalfOpen(_, None))
    }

    pub(super) fn outage(&self) -> Option<Outage> {
        match self.state {
            State::Closed => None,
            State::Open(outage) | State::HalfOpen(outage, _) => Some(outage),
        }
    }

    pub(super) fn started(&mut self, ticket: Ticket) {
        if let State::HalfOpen(_, trial) = &mut self.state {
            *trial = Some(ticket);
        }
    }

    /// Allows a trial when the pause is over, or when the last trial was abandoned.
    pub(super) fn tick(&mut self, now: Instant, is_in_flight: impl Fn(Ticket) -> bool) {
        self.state = match self.state {
            State::Open(outage) if outage.retry_at <= now => State::HalfOpen(outage, None),
            State::HalfOpen(outage, Some(trial)) if !is_in_flight(trial) => State::HalfOpen(outage, None),
            state => state,
        };
    }

    /// The destination accepted or refused a record. Returns whether that closed the circuit.
    pub(super) fn answered(&mut self) -> bool {
        let closes = matches!(self.state, State::HalfOpen(..));
        if closes {
            *self = Self::default();
        }
        closes
    }

    /// Opens the circuit. Returns for how long, or `None` if it is already open for long enough.
    pub(super) fn open(
        &mut self,
        class: FailureClass,
        now: Instant,
        random: &mut fastrand::Rng,
    ) -> Option<Duration> {
        let (throttled, retry_after) = match class {
            FailureClass::Throttled { retry_after } => (true, retry_after),
            _ => (false, None),
        };
        let retry_after =
            retry_after.filter(|delay| *delay >= MIN_RETRY_AFTER).map(|delay| delay.min(MAX_RETRY_AFTER));
        if let State::Open(outage) = self.state
            && retry_after.is_none_or(|delay| now + delay <= outage.retry_at)
        {
            return None;
        }
        self.failures = self.failures.saturating_add(1);
        let pause = retry_after.unwrap_or_else(|| {
            let half = FIRST_PAUSE.saturating_mul(1 << self.failures.min(16)).min(MAX_PAUSE * 2) / 4;
            half + full_jitter(half, half, 1, random)
        });
        self.state = State::Open(Outage { throttled, retry_at: now + pause });
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn trial() -> Ticket {
        Ticket { id: crate::MessageId::generate(), serial: 1 }
    }

    fn in_flight(ticket: Ticket) -> bool {
        ticket.serial == 1
    }

    fn throttled(millis: u32) -> FailureClass {
        FailureClass::Throttled { retry_after: Some(millis * MS) }
    }

    #[test]
    fn a_pause_is_tried_with_one_message_before_the_rest_follows() {
        let (now, mut random) = (crate::clock::test_instant(), fastrand::Rng::with_seed(1));
        let mut breaker = Breaker::default();
        let pause = breaker.open(FailureClass::Unavailable, now, &mut random).unwrap();
        assert!(pause >= FIRST_PAUSE / 2 && pause <= FIRST_PAUSE, "{pause:?}");
        assert!(!breaker.may_start());
        breaker.tick(now + pause.saturating_sub(MS), in_flight);
        assert!(!breaker.may_start(), "the pause is not over");
        breaker.tick(now + pause, in_flight);
        assert!(breaker.may_start());
        breaker.started(trial());
        breaker.tick(now + pause, in_flight);
        assert!(!breaker.may_start(), "one message is enough to try");
        breaker.tick(now + pause, |_| false);
        assert!(breaker.may_start(), "the trial was abandoned");
        assert!(breaker.answered());
        assert!(breaker.may_start() && breaker.outage().is_none());
    }

    #[test]
    fn pauses_grow_to_a_limit_and_reset_after_an_answer() {
        let (mut now, mut random) = (crate::clock::test_instant(), fastrand::Rng::with_seed(2));
        let mut breaker = Breaker::default();
        for _ in 0..40 {
            now += breaker.open(FailureClass::Unavailable, now, &mut random).unwrap();
            breaker.tick(now, in_flight);
            breaker.started(trial());
        }
        let longest = breaker.open(FailureClass::Unavailable, now, &mut random).unwrap();
        assert!(longest >= MAX_PAUSE / 2 && longest <= MAX_PAUSE, "{longest:?}");
        breaker.tick(now + longest, in_flight);
        breaker.answered();
        assert!(breaker.open(FailureClass::Unavailable, now, &mut random).unwrap() <= FIRST_PAUSE);
    }

    #[test]
    fn late_failures_of_the_same_outage_do_not_prolong_it_but_a_longer_retry_after_does() {
        let (now, mut random) = (crate::clock::test_instant(), fastrand::Rng::with_seed(3));
        let mut breaker = Breaker::default();
        breaker.open(throttled(100), now, &mut random);
        assert_eq!(breaker.open(FailureClass::Unavailable, now, &mut random), None);
        assert_eq!(breaker.open(throttled(50), now, &mut random), None);
        assert_eq!(breaker.open(throttled(500), now, &mut random), Some(500 * MS));
        assert_eq!(breaker.outage().map(|outage| outage.retry_at), Some(now + 500 * MS));
        assert!(!breaker.answered(), "an answer to a message from before the pause does not end it");
    }
}
