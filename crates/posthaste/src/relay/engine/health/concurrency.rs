//! The controller of the number of publishes that may be in flight to a destination or a target.
//!
//! The limit is the lower of two: the [`Search`] follows the latency, and the [`Window`] follows the failures.
//! `docs/adr/concurrency.md` gives the reasons.

mod refusals;
mod round;
mod search;
mod silence;
#[cfg(test)]
mod tests;
mod timeouts;
mod verdict;
mod window;

use std::time::{Duration, Instant};

use self::refusals::Refusals;
use self::search::Search;
use self::silence::Silence;
use self::timeouts::{Pace, SEVERAL_TIMEOUTS, Timeouts};
use self::window::{INITIAL_LIMIT, Window};
use super::breaker::{Basis, Breaker};
use crate::relay::engine::buffer::Pick;
use crate::relay::engine::invariant::ensure;
use crate::relay::engine::protocol::{Attempt, Start};

#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    initial: usize,
    max: usize,
    /// The deadline for responses. Without one, latency has no effect.
    timeout: Option<Duration>,
}

impl Bounds {
    pub(super) fn new(max: usize, timeout: Option<Duration>) -> Self {
        Self { initial: if timeout.is_some() { INITIAL_LIMIT.min(max) } else { max }, max, timeout }
    }
}

/// What a failure says about the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Congestion {
    /// The receiver asks for fewer requests.
    Throttling,
    /// A refusal, a timeout or a closed connection, which need not depend on the load.
    Failure,
    /// The same, if the evidence blames it on the message.
    BlamedFailure,
}

/// What a controller has to do with the latency of a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Role {
    /// Its requests are this part of the receiver's load.
    Searches { share: f64 },
    /// The destination's controller answers for the latency.
    Follows,
    /// A target's controller answers for the latency, and needs this many slots.
    Delegates { slots: usize },
}

#[derive(Debug)]
pub(super) struct Controller {
    bounds: Bounds,
    /// Created once requests overlap, because a destination can have thousands of targets with one key each.
    search: Option<Box<Search>>,
    window: Window,
    /// A lower limit for records that have failed before. They may just hang, so the other records keep their slots.
    repeat_limit: usize,
    /// The number of the latest start, and the requests that were then in flight.
    latest: u64,
    load: usize,
    /// The part of that load that has no result yet.
    in_flight: usize,
    /// Failures up to this start belong to the overload that was already handled.
    handled: u64,
    /// Timeouts up to this start belong to the overload that has restarted the search.
    restarted: u64,
    /// The timeouts since a record was accepted that was not chosen for being the newest.
    unanswered: usize,
    timeouts: Timeouts,
    refusals: Refusals,
    silence: Silence,
}

impl Controller {
    pub(super) fn new(bounds: Bounds, now: Instant) -> Self {
        Self {
            bounds,
            search: None,
            window: Window::new(bounds.initial, bounds.max),
            repeat_limit: usize::MAX,
            latest: 0,
            load: 0,
            in_flight: 0,
            handled: 0,
            restarted: 0,
            unanswered: 0,
            timeouts: Timeouts::default(),
            refusals: Refusals::default(),
            silence: Silence::new(now),
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.window.size().min(self.search.as_ref().map_or(usize::MAX, |search| search.limit()))
    }

    /// Whether responses arrive, and the search sets the limit.
    pub(super) fn is_paced(&self, now: Instant) -> bool {
        let has_lower_limit = |search: &Search| search.limit() <= self.window.size();
        self.search.as_deref().is_some_and(has_lower_limit) && !self.silence.is_unusual(now)
    }

    pub(super) fn check(&self) {
        ensure(
            (1..=self.bounds.max).contains(&self.limit()),
            "a concurrency limit is between 1 and max_in_flight",
        );
        ensure(
            self.search.is_none() || self.bounds.timeout.is_some(),
            "latency counts only with a latency limit",
        );
    }

    /// Which record may start now, if any. Beyond the limit, the newest tests whether only the records in flight are slow.
    pub(super) fn permit(&self, in_flight: usize, now: Instant) -> Option<Pick> {
        if in_flight < self.limit() {
            Some(Pick::Oldest)
        } else {
            self.silence.allows_extra(now).then_some(Pick::Newest)
        }
    }

    pub(super) fn admits_repeat(&self, in_flight: usize) -> bool {
        in_flight < self.repeat_limit
    }

    /// When a publish beyond the limit may start, if no response arrives.
    pub(super) fn next_extra(&self, in_flight: usize) -> Option<Instant> {
        (in_flight >= self.limit()).then(|| self.silence.next_extra())?
    }

    /// Whether the oldest records keep timing out.
    pub(super) fn is_timing_out(&self) -> bool {
        self.unanswered >= SEVERAL_TIMEOUTS
    }

    /// Whether a repeat may have to wait for others that hang.
    pub(super) fn repeats_compete(&self) -> bool {
        self.is_timing_out() || self.timeouts.suspect_overload()
    }

    /// Whether the latest timeouts are mostly those of single messages, each of which is to get one retry.
    pub(super) fn awaits_retries(&self) -> bool {
        self.timeouts.await_retries()
    }

    /// Whether the limit can be lower than when an attempt started.
    pub(super) fn can_reduce(&self, start: Start) -> bool {
        start.number <= self.handled || self.limit() > 1
    }

    // Events

    /// `in_flight` includes the new attempt.
    pub(super) fn on_start(&mut self, start: Start, in_flight: usize, role: Role) {
        self.latest = start.number;
        self.load = in_flight;
        self.in_flight = in_flight;
        self.window.started(start, in_flight);
        self.silence.started(start, in_flight, self.limit());

        let Bounds { initial, max, timeout } = self.bounds;
        if self.search.is_none() && in_flight > 1 && matches!(role, Role::Searches { .. }) {
            self.search = timeout.map(|timeout| Box::new(Search::new(initial, max, timeout)));
        }

        match (&mut self.search, role) {
            (Some(search), Role::Searches { share }) => search.started(start, in_flight, share),
            (Some(search), Role::Delegates { slots }) => search.raise(slots),
            _ => {}
        }
    }

    /// `is_newest`: the record was chosen for being the newest, as the probe of an outage.
    pub(super) fn on_accept(&mut self, attempt: &Attempt, is_newest: bool, now: Instant) {
        let start = attempt.start;
        if !self.silence.is_extra(start) && !is_newest {
            self.unanswered = 0;
        }
        let was_stalled = self.silence.is_unusual(start.at) || self.is_timing_out();
        let is_prompt_extra = self.silence.accepted(start, self.bounds.timeout, now);

        self.refusals.accepted(self.in_flight);
        self.in_flight = self.in_flight.saturating_sub(1);
        self.timeouts.accepted(attempt, self.pace(start, now), self.latest);
        self.search.iter_mut().for_each(|search| search.ended(start, false, now));

        let is_suspected = self.timeouts.suspect_overload();
        self.repeat_limit = if is_suspected { self.repeat_limit.saturating_add(1) } else { usize::MAX };

        // The slots are taken by slow records, not by a queue.
        if is_prompt_extra && was_stalled && self.window.widen(self.limit(), now) {
            return self.raise(self.window.size());
        }

        // Until its first cut, the window stays ahead of the search.
        let wanted = if self.handled == 0 { self.load * 2 } else { self.window.size() + 1 };
        self.window.accepted(start, wanted, self.refusals.are_frequent(), now);
    }

    pub(super) fn on_failure(
        &mut self,
        attempt: &Attempt,
        is_timeout: bool,
        congestion: Option<Congestion>,
        now: Instant,
    ) {
        self.unanswered += usize::from(is_timeout);
        self.in_flight = self.in_flight.saturating_sub(1);
        self.silence.end(now);

        match congestion {
            // Whatever its error, a request that fails late may have waited in a queue.
            Some(Congestion::Failure | Congestion::BlamedFailure)
                if self.pace(attempt.start, now) == Pace::Late =>
            {
                return self.timed_out(attempt, now);
            }
            Some(congestion) => self.on_refusal(attempt.start, congestion, now),
            None => {}
        }
        self.timeouts.failed_early(attempt.start);
        self.forget(attempt.start);
    }

    pub(super) fn on_refusal(&mut self, start: Start, congestion: Congestion, now: Instant) {
        match congestion {
            Congestion::Throttling => self.throttled(start, now),
            // Only a receiver that is busy refuses a healthy message twice.
            Congestion::BlamedFailure if !self.refusals.are_recent() => {}
            Congestion::Failure | Congestion::BlamedFailure => self.refused(start, now),
        }
    }

    /// Stops waiting for the latency of a request.
    pub(super) fn forget(&mut self, start: Start) {
        self.search.iter_mut().for_each(|search| search.forget(start));
    }

    /// Ramps up again after an outage.
    pub(super) fn on_recovery(&mut self, outage: &Breaker) {
        match outage.basis() {
            // A queue that was full is probably still nearly full.
            Basis::Target => self.window.lower(1),
            Basis::Destination => self.window.raise(self.bounds.initial),
            // Timeouts have cut the limit already if they came from a queue.
            Basis::Inferred if !outage.has_persisted() || self.timeouts.suspect_overload() => return,
            Basis::Inferred => self.window.end_caution(),
        }
        self.window.lower(self.bounds.initial);
        self.refusals.forget();
    }

    /// The recent failures have turned out to be those of single messages or targets.
    pub(super) fn on_spurious_congestion(&mut self) {
        self.refusals.forget();
        if !self.timeouts.suspect_overload() {
            self.raise(self.bounds.initial);
        }
    }

    /// A destination with several endpoints starts with twice the limit, so that one that hangs leaves slots for the others.
    pub(super) fn on_separate_endpoint(&mut self) {
        let initial = (INITIAL_LIMIT * 2).min(self.bounds.max);
        if self.bounds.initial < initial {
            self.bounds.initial = initial;
            self.raise(initial);
        }
    }

    fn pace(&self, start: Start, now: Instant) -> Pace {
        match self.bounds.timeout {
            Some(timeout) if now - start.at > timeout / 2 => Pace::Late,
            Some(timeout) if now - start.at > timeout / 4 => Pace::Slow,
            _ => Pace::Prompt,
        }
    }

    // The limit

    fn throttled(&mut self, start: Start, now: Instant) {
        if self.is_new_overload(start) {
            self.window.halve(self.limit().min(self.load.max(self.bounds.initial)));
            self.window.begin_caution(now);
        }
    }

    /// A refusal costs its slot until the next success. Frequent ones also halve the window.
    ///
    /// They do not count while the relay keeps up at a load that the receiver has served.
    fn refused(&mut self, start: Start, now: Instant) {
        if self.load >= self.limit() || self.refusals.exceeds_served(self.load) {
            self.refusals.refused(now);
        }

        self.window.lower(self.in_flight);
        if self.refusals.are_frequent() && self.is_new_overload(start) {
            self.window.halve(self.load);
            if !self.refusals.cut(self.load, now) {
                self.window.end_caution();
            } else if self.refusals.are_massive() {
                self.window.begin_caution(now);
            }
        }
    }

    fn timed_out(&mut self, attempt: &Attempt, now: Instant) {
        if let Some(slots) = self.timeouts.timed_out(attempt, self.latest, self.load) {
            return self.overloaded(attempt, slots);
        }

        // A wider window has only let more requests hang. The newest record goes first only if the limit can be reached.
        let is_repeat = attempt.queue_key.is_repeat;
        let is_timing_out = self.is_timing_out();
        if is_timing_out && !is_repeat && self.window.is_widened(now) {
            self.window.lower(self.in_flight.max(self.bounds.initial));
        }

        match &mut self.search {
            Some(search) if is_timing_out => search.stalled(attempt.start),
            Some(search) if is_repeat => search.forget(attempt.start),
            Some(search) => search.ended(attempt.start, true, now),
            None => {}
        }
    }

    /// The receiver still works on an abandoned request, so its slot is not free. At least `slots` remain.
    fn overloaded(&mut self, attempt: &Attempt, slots: usize) {
        let is_repeat = attempt.queue_key.is_repeat;
        let was_higher = slots < if is_repeat { self.repeat_limit } else { self.window.size() };
        if is_repeat {
            self.repeat_limit = self.repeat_limit.min(self.in_flight.max(slots));
        } else {
            self.window.lower(self.in_flight.max(slots));
        }

        // Refusals may have cut the window for these attempts already, but have left the search unchanged.
        if was_higher && attempt.start.number > self.restarted {
            self.restarted = self.latest;
            self.handled = self.latest;

            // The repeats leave a slot for the other records.
            let min = slots + usize::from(is_repeat);
            self.search
                .iter_mut()
                .for_each(|search| search.overloaded(attempt.start, min, self.bounds.initial));
        }
        self.forget(attempt.start);
    }

    /// Is true once for all attempts that were in flight together.
    fn is_new_overload(&mut self, start: Start) -> bool {
        let is_new = start.number > self.handled;
        if is_new {
            self.handled = self.latest;
        }
        is_new
    }

    fn raise(&mut self, limit: usize) {
        self.window.raise(limit);
        if let Some(search) = self.search.as_mut().filter(|search| search.limit() < limit) {
            search.raise(limit);
        }
    }
}
