//! The circuit breaker of a destination or target that is failing. It exists only during the outage.

use std::time::{Duration, Instant};

use crate::health::Outage;
use crate::internal::backoff::exponential;
use crate::publisher::{FailureClass, PublishError};
use crate::relay::engine::protocol::{Attempt, Ticket};
use crate::relay::group::RequestedPause;
use crate::retry::full_jitter;

const FIRST_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// A record that has not failed yet may succeed where others fail, so it probes at least this often.
const MAX_FIRST_TRY_PAUSE: Duration = Duration::from_secs(3);
/// After this long, an outage that is only inferred tries the remaining keys every `SEARCH_PAUSE`, because any may succeed.
const SEARCH_AFTER: Duration = Duration::from_mins(1);
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
/// A shorter retry-after is ignored, and a longer one is capped.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(10);
const MAX_RETRY_AFTER: Duration = Duration::from_hours(24);
/// An outage is reported after this many pauses, even if only one record has shown it.
const PAUSES_TO_CONFIRM: u32 = 3;
const PAUSES_TO_END_DRAIN: u32 = 5;

/// The records that wait for a probe to succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Blocks {
    /// None: failures count as attempts, and the outage is only reported.
    Nothing,
    /// Those that have failed before. The others are each tried once.
    Repeats,
    All,
}

/// How the outage is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Basis {
    /// Records fail and none succeeds.
    Inferred,
    /// The publisher reports that the target accepts nothing.
    Target,
    /// The publisher reports that the destination is down.
    Destination,
}

/// A failure that opens the circuit or keeps it open.
pub(super) struct Trip<'a> {
    pub(super) attempt: &'a Attempt,
    pub(super) error: &'a PublishError,
    pub(super) class: FailureClass,
    pub(super) basis: Basis,
    pub(super) blocks: Blocks,
    /// The shortest pause, which rations probes while many targets fail.
    pub(super) min_pause: Duration,
    /// The number of this event.
    pub(super) number: u64,
}

#[derive(Debug)]
pub(super) struct Breaker {
    since: Instant,
    reason: String,
    class: FailureClass,
    basis: Basis,
    blocks: Blocks,
    pauses: u32,
    /// Attempts up to this number began before the pause, so their failures are no new evidence.
    paused_at: u64,
    /// A success of an attempt after this one ends the outage.
    closes_after: u64,
    /// Whether the destination chose the pause.
    is_requested: bool,
    /// For first tries and for repeats: when the next probe may start, and the latest one. A repeat that hangs must not
    /// keep a new record from probing.
    probes: [(Instant, Option<Ticket>); 2],
}

/// The delay that the destination asked for, within limits.
pub(crate) fn requested_delay(error: &PublishError) -> Option<Duration> {
    error.retry_after().filter(|delay| *delay >= MIN_RETRY_AFTER).map(|delay| delay.min(MAX_RETRY_AFTER))
}

/// A pause that doubles with each of `failures`. It is at least half of its bound.
pub(super) fn backoff(failures: u32, max: Duration, random: &mut fastrand::Rng) -> Duration {
    let half = exponential(FIRST_PAUSE, failures, max * 2) / 4;
    half + full_jitter(half, half, 1, random)
}

impl Breaker {
    /// A breaker that has yet to be [tripped](Self::trip).
    pub(super) fn new(now: Instant) -> Self {
        Self {
            since: now,
            reason: String::new(),
            class: FailureClass::Unavailable,
            basis: Basis::Inferred,
            blocks: Blocks::Nothing,
            pauses: 0,
            paused_at: 0,
            closes_after: 0,
            is_requested: false,
            probes: [(now, None); 2],
        }
    }

    /// The breaker for a pause that the target has asked another relay for.
    pub(super) fn adopt(pause: &RequestedPause) -> Self {
        Self {
            reason: pause.reason.clone(),
            class: pause.class,
            basis: Basis::Target,
            blocks: Blocks::All,
            pauses: 1,
            paused_at: pause.number,
            closes_after: pause.number,
            is_requested: true,
            probes: [(pause.until, None); 2],
            ..Self::new(pause.since)
        }
    }

    /// The current pause, if the target asked for it and it applies to all records.
    pub(super) fn requested_pause(&self, relay: u64) -> Option<RequestedPause> {
        (self.is_requested && self.blocks == Blocks::All).then(|| RequestedPause {
            relay,
            number: self.paused_at,
            since: self.since,
            until: self.probe_at(false),
            reason: self.reason.clone(),
            class: self.class,
        })
    }

    /// Whether it has been tripped since a pause was requested.
    pub(super) fn knows(&self, pause: &RequestedPause) -> bool {
        self.paused_at >= pause.number
    }

    pub(super) fn since(&self) -> Instant {
        self.since
    }

    pub(super) fn basis(&self) -> Basis {
        self.basis
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Whether this is more than a single error.
    pub(super) fn is_confirmed(&self) -> bool {
        self.blocks == Blocks::All || self.pauses >= PAUSES_TO_CONFIRM
    }

    /// Whether several probes have failed. A few failures in a row can be chance, or come from a busy receiver.
    pub(super) fn has_persisted(&self) -> bool {
        self.pauses > PAUSES_TO_CONFIRM
    }

    /// Whether the records keep failing with errors that schedule a retry, which a drain does not wait for.
    pub(super) fn is_refusing(&self) -> bool {
        self.class == FailureClass::Failed && (self.pauses >= PAUSES_TO_END_DRAIN || self.is_requested)
    }

    pub(super) fn blocks(&self, is_repeat: bool) -> bool {
        let needed = if is_repeat { Blocks::Repeats } else { Blocks::All };
        self.blocks >= needed
    }

    pub(super) fn probe_at(&self, is_repeat: bool) -> Instant {
        self.probes[usize::from(is_repeat)].0
    }

    pub(super) fn may_probe(
        &self,
        is_repeat: bool,
        is_in_flight: impl Fn(Ticket) -> bool,
        now: Instant,
    ) -> bool {
        let mut earlier = self.probes[..=usize::from(is_repeat)].iter().filter_map(|(_, probe)| *probe);
        now >= self.probe_at(is_repeat) && !earlier.any(is_in_flight)
    }

    pub(super) fn started(&mut self, ticket: Ticket, is_repeat: bool) {
        if self.blocks(is_repeat) {
            self.probes[usize::from(is_repeat)].1 = Some(ticket);
        }
    }

    pub(super) fn is_closed_by(&self, began: u64) -> bool {
        began > self.closes_after
    }

    /// Allows the next probe now.
    pub(super) fn end_pause(&mut self, now: Instant) {
        for (at, _) in &mut self.probes {
            *at = now.min(*at);
        }
    }

    fn schedule_probe(&mut self, is_repeat: bool, at: Instant) {
        self.probes[usize::from(is_repeat)].0 = at;
    }

    /// Forgets a probe that has ended. Returns whether the attempt was one.
    fn finish_probe(&mut self, ticket: Ticket) -> bool {
        for (_, probe) in &mut self.probes {
            if *probe == Some(ticket) {
                *probe = None;
                return true;
            }
        }
        false
    }

    /// Records a failure. Returns the pause, if a new one begins.
    pub(super) fn trip(
        &mut self,
        trip: &Trip<'_>,
        now: Instant,
        random: &mut fastrand::Rng,
    ) -> Option<Duration> {
        let attempt = trip.attempt;
        let requested = requested_delay(trip.error);
        let was_probe = self.finish_probe(attempt.ticket);
        let is_paused = now < self.probe_at(true);
        let is_paused_on_request = self.is_requested && is_paused;
        let follows_pause = attempt.start.number > self.paused_at && !is_paused;
        let is_new_evidence = !is_paused_on_request && (was_probe || follows_pause);
        let is_longer = requested.is_some_and(|delay| now + delay > self.probe_at(false));

        // A late failure does not change why the destination asked for a pause.
        let is_outranked = self.is_requested
            && !is_longer
            && (trip.basis == self.basis || trip.class == FailureClass::Failed);
        if is_new_evidence || (trip.basis >= self.basis && !is_outranked) {
            trip.error.reason().clone_into(&mut self.reason);
            self.class = trip.class;
            self.basis = trip.basis;
        }
        self.blocks = if is_new_evidence { trip.blocks } else { self.blocks.max(trip.blocks) };

        // An attempt that was accepted just before the destination declared an outage does not end it.
        let is_declared = trip.basis > Basis::Inferred || (requested.is_some() && trip.blocks == Blocks::All);
        let closes_after = if is_declared { trip.number } else { attempt.start.number };
        self.closes_after = self.closes_after.max(closes_after);

        let is_searching =
            trip.basis == Basis::Inferred && requested.is_none() && now >= self.since + SEARCH_AFTER;
        let max_first_try_pause = if is_searching { SEARCH_PAUSE } else { MAX_FIRST_TRY_PAUSE };
        if is_searching && is_new_evidence && !attempt.queue_key.is_repeat && is_paused {
            self.schedule_probe(false, now + max_first_try_pause.max(trip.min_pause));
            return None;
        }
        if !is_new_evidence && !is_longer {
            return None;
        }

        self.pauses = self.pauses.saturating_add(u32::from(is_new_evidence));
        let is_backpressure = trip.basis == Basis::Target && self.class == FailureClass::Failed;
        let max_pause = if is_backpressure { MAX_PAUSE / 2 } else { MAX_PAUSE };
        let own = backoff(self.pauses, max_pause, random);
        let pause = requested.unwrap_or(own).max(trip.min_pause);
        let is_fixed = requested.is_some() || trip.basis == Basis::Destination;
        let first_try_pause =
            if is_fixed { pause } else { pause.min(max_first_try_pause).max(trip.min_pause) };

        self.schedule_probe(false, now + first_try_pause);
        self.schedule_probe(true, now + pause);
        self.paused_at = trip.number;
        self.is_requested = requested.is_some();
        Some(pause)
    }

    /// Describes the outage. `since` is its start, if that may precede this breaker.
    pub(super) fn report(&self, since: Option<Instant>, now: Instant) -> Outage {
        Outage {
            reason: self.reason.clone(),
            // A server that answers every request with 502 or 503 is down, unless it sends a retry-after.
            throttled: matches!(self.class, FailureClass::Throttled { .. })
                && (self.basis > Basis::Inferred || self.is_requested),
            duration: now - since.map_or(self.since, |since| since.min(self.since)),
            retry_in: self.probe_at(true) - now,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Fails an attempt that began at event `began`, at event `number`.
    fn fail(
        breaker: &mut Breaker,
        error: &PublishError,
        (began, number): (u64, u64),
        now: Instant,
    ) -> Option<Duration> {
        let basis = if error.scope().is_some() { Basis::Target } else { Basis::Destination };
        let attempt = &Attempt::numbered(began);
        let trip = Trip {
            attempt,
            error,
            class: error.class(),
            basis,
            blocks: Blocks::All,
            min_pause: Duration::ZERO,
            number,
        };
        breaker.trip(&trip, now, &mut fastrand::Rng::with_seed(number))
    }

    #[test]
    fn one_probe_starts_after_a_pause() {
        let now = crate::clock::test_instant();
        let mut breaker = Breaker::new(now);
        let pause = fail(&mut breaker, &PublishError::unavailable("down"), (1, 2), now).unwrap();
        assert!(pause >= FIRST_PAUSE / 2 && pause <= FIRST_PAUSE, "{pause:?}");
        assert!(!breaker.may_probe(false, |_| true, now + pause.saturating_sub(MS)), "the pause is not over");
        assert!(breaker.may_probe(false, |_| true, now + pause));
        let probe = Attempt::numbered(3);
        breaker.started(probe.ticket, false);
        assert!(!breaker.may_probe(false, |_| true, now + pause), "one message is enough to try");
        assert!(breaker.may_probe(false, |_| false, now + pause), "the probe was abandoned");
        assert!(breaker.is_closed_by(probe.start.number));
    }

    #[test]
    fn pauses_grow_to_a_limit_and_a_new_record_probes_sooner_than_a_repeat() {
        let error = PublishError::unavailable("down").with_scope(crate::FailureScope::Target);
        let mut now = crate::clock::test_instant();
        let mut breaker = Breaker::new(now);
        for n in 0..40 {
            now += fail(&mut breaker, &error, (2 * n + 1, 2 * n + 2), now).unwrap();
        }
        let longest = fail(&mut breaker, &error, (99, 100), now).unwrap();
        assert!(longest >= MAX_PAUSE / 2 && longest <= MAX_PAUSE, "{longest:?}");
        assert_eq!(
            [false, true].map(|repeat| breaker.probe_at(repeat) - now),
            [MAX_FIRST_TRY_PAUSE, longest]
        );
        breaker.started(Attempt::numbered(101).ticket, true);
        assert!(breaker.may_probe(false, |_| true, now + longest), "even while the repeat hangs");
    }

    #[test]
    fn late_failures_of_the_same_outage_do_not_prolong_it_but_a_longer_retry_after_does() {
        let now = crate::clock::test_instant();
        let throttled = |ms| PublishError::throttled(Some(MS * ms), "busy");
        let mut breaker = Breaker::new(now);
        fail(&mut breaker, &throttled(100), (1, 6), now);
        assert_eq!(fail(&mut breaker, &PublishError::unavailable("down"), (2, 7), now), None);
        assert_eq!(fail(&mut breaker, &throttled(50), (3, 8), now), None);
        assert_eq!(fail(&mut breaker, &throttled(500), (4, 9), now), Some(500 * MS));
        assert_eq!(breaker.report(None, now).retry_in, 500 * MS);
        assert!(!breaker.is_closed_by(5), "a response from before the pause does not end it");
    }
}
