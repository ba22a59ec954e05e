//! How many requests may be in flight to a destination or a target.
//!
//! The limit is the lower of two: the [`Search`] follows the latency, and the [`Window`] follows the failures.
//! `docs/adr/concurrency.md` gives the reasons.

mod round;
mod search;
#[cfg(test)]
mod tests;
mod verdict;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use self::search::Search;
use self::window::{INITIAL_LIMIT, Window};
use super::start::Start;

/// This many refused first attempts in a row, in the order of their starts, are no coincidence.
const RUN: usize = 5;
/// Each bad message makes the run this much longer, up to a bound.
const RUN_PER_BAD_MESSAGE: usize = 4;
const MAX_RUN: usize = 256;
/// A retry that succeeds outweighs this many that are refused, and the successes together outweigh no more than a bound.
const SCORE_PER_SUCCESS: isize = 8;
const MAX_SCORE: isize = 32;
/// Retries that keep failing get this part of the limit.
const RETRY_DIVISOR: usize = 4;
/// Fewer timeouts in a row can be those of single messages.
const SEVERAL_TIMEOUTS: usize = 3;
/// A request is not unusually slow before this time, nor before twice the latency.
const PATIENCE: Duration = Duration::from_secs(1);
/// The mean latency follows about this many responses, and the highest one is forgotten within about this many.
const LATENCY_MEMORY: u32 = 4;
const SLOWEST_MEMORY: u32 = 64;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) max: usize,
    /// The deadline for responses. Without one, latency has no effect.
    pub(crate) timeout: Option<Duration>,
}

/// What may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Permit {
    Nothing,
    /// One request, which tests whether other messages fare better than the latest ones.
    Probe,
    Any,
}

/// What a limit has to do with the latency of a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Role {
    /// Its requests are this part of the receiver's load.
    Searches { share: f64 },
    /// The destination's limit answers for the latency.
    Follows,
    /// A target's limit answers for the latency, and needs this many slots.
    Delegates { slots: usize },
}

/// How a request has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Accepted,
    Refused,
    TimedOut,
    /// It says nothing about the load.
    Other,
}

/// How the retries fare. Only a receiver that was busy accepts what it has refused. A negative score counts bad messages.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RetryScore(isize);

impl RetryScore {
    pub(crate) fn accepted(&mut self) {
        self.0 = MAX_SCORE.min(self.0.max(0) + SCORE_PER_SUCCESS);
    }

    /// Records a retry that was refused although other messages were accepted.
    pub(crate) fn passed_over(&mut self) {
        self.0 -= 1;
    }

    /// The score if at least one message is bad.
    pub(crate) fn doubted(self) -> Self {
        Self(self.0.min(-1))
    }

    /// Whether the refusals may come from the load.
    pub(crate) fn may_be_busy(self) -> bool {
        self.0 >= 0
    }

    /// The length of a run that means overload.
    fn needed_run(self) -> usize {
        MAX_RUN.min(RUN + self.0.min(0).unsigned_abs().saturating_mul(RUN_PER_BAD_MESSAGE))
    }
}

/// A request that may be in the receiver's queue.
#[derive(Debug, Clone, Copy)]
struct Queued {
    at: Instant,
    relay: usize,
    /// Its number among the first attempts. The failure of any other request lowers nothing.
    turn: Option<u64>,
}

/// The limit of a publisher, which all relays of a group share.
#[derive(Debug)]
pub(crate) struct SharedLimit(Mutex<Limit>);

impl SharedLimit {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self(Mutex::new(Limit::new(bounds)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Limit> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(crate) struct Limit {
    bounds: Bounds,
    /// Whether its targets have endpoints of their own, so that the latency of one says nothing about another.
    has_endpoints: bool,
    /// Created once requests overlap, because a destination can have thousands of targets with one key each.
    search: Option<Box<Search>>,
    window: Window,
    /// The requests that count against the limit, by the number of their start.
    load: BTreeMap<u64, Queued>,
    /// The other requests in flight. Later ones have overtaken them, so they are slow or lost, but in no queue.
    stragglers: usize,
    /// Those of them that began during a silence.
    unanswered: BTreeSet<u64>,
    /// The number of first attempts, and those that were refused since a later one was accepted.
    turns: u64,
    refused: BTreeSet<u64>,
    /// The latest start, the latest that was accepted, and the latest when the search last began again.
    latest: u64,
    newest_accepted: u64,
    restarted: u64,
    /// The timeouts since a success that nothing had overtaken, and all since a success that was not a probe.
    queued_timeouts: usize,
    timeouts: usize,
    /// The lowest, the mean and the highest latency of recent successes.
    fastest: Duration,
    latency: Duration,
    slowest: Duration,
    /// The start of the latest probe, and when the next one is due if nothing starts or succeeds.
    latest_probe: u64,
    probe_at: Option<Instant>,
}

impl Limit {
    pub(crate) fn new(bounds: Bounds) -> Self {
        let initial = if bounds.timeout.is_some() { INITIAL_LIMIT } else { bounds.max };
        Self {
            bounds,
            has_endpoints: false,
            search: None,
            window: Window::new(initial, bounds.max),
            load: BTreeMap::new(),
            stragglers: 0,
            unanswered: BTreeSet::new(),
            turns: 0,
            refused: BTreeSet::new(),
            latest: 0,
            newest_accepted: 0,
            restarted: 0,
            queued_timeouts: 0,
            timeouts: 0,
            fastest: Duration::ZERO,
            latency: Duration::ZERO,
            slowest: Duration::ZERO,
            latest_probe: 0,
            probe_at: None,
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.window.size().min(self.search.as_ref().map_or(usize::MAX, |search| search.limit()))
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.load.len() + self.stragglers
    }

    /// How many more requests the limit allows. Beside many stragglers, an eighth of `max_in_flight` is kept for probes.
    fn free(&self) -> usize {
        let reserved = if self.stragglers > self.bounds.max / 2 { self.bounds.max / 8 } else { 0 };
        let unreserved = (self.bounds.max - reserved).saturating_sub(self.in_flight());
        self.size().saturating_sub(self.load.len()).min(unreserved)
    }

    /// When a request beyond the limit may start, if the limit is used up.
    pub(crate) fn probe_at(&self) -> Option<Instant> {
        self.probe_at.filter(|_| self.free() == 0)
    }

    pub(crate) fn permit(&self, now: Instant) -> Permit {
        match self.probe_at() {
            None if self.is_timing_out() => Permit::Probe,
            None => Permit::Any,
            Some(at) if now >= at => Permit::Probe,
            Some(_) => Permit::Nothing,
        }
    }

    /// The requests that may start now, including a probe.
    pub(super) fn slots(&self, now: Instant) -> usize {
        self.free().max((self.permit(now) == Permit::Probe).into())
    }

    /// Whether responses arrive, and the search sets the limit.
    pub(crate) fn follows_latency(&self, now: Instant) -> bool {
        let has_lower_limit = |search: &Search| search.limit() <= self.window.size();
        self.search.as_deref().is_some_and(has_lower_limit) && Some(now) < self.probe_at
    }

    /// Whether recent responses have been so slow that retries which time out may be what keeps the receiver's queue full.
    pub(crate) fn is_slow(&self) -> bool {
        self.bounds.timeout.is_some_and(|timeout| self.latency > timeout / 4)
    }

    /// Whether it has requests in flight, and even its fastest recent ones took long.
    pub(crate) fn holds_slots(&self) -> bool {
        self.in_flight() > 0 && self.fastest >= PATIENCE
    }

    /// Whether a request in flight began while several others went unanswered, and none was accepted.
    pub(crate) fn met_silence(&self, start: Start) -> bool {
        self.unanswered.contains(&start.number)
    }

    /// The slots for retries that keep failing.
    pub(crate) fn retry_share(&self) -> usize {
        if self.is_slow() { 1 } else { (self.size() / RETRY_DIVISOR).max(1) }
    }

    /// Whether only probes succeed, and the other requests time out.
    pub(crate) fn is_timing_out(&self) -> bool {
        self.timeouts >= SEVERAL_TIMEOUTS
    }

    /// Ramps up again after an outage, whose failures say nothing about the receiver's capacity.
    pub(crate) fn recover(&mut self) {
        self.window = Window::new(self.initial(), self.bounds.max);
    }

    /// Notes that a target has its own endpoint. The limit then begins twice as high, so that one that hangs leaves slots.
    pub(crate) fn add_endpoint(&mut self) {
        if !std::mem::replace(&mut self.has_endpoints, true) {
            self.window.raise(self.initial());
        }
    }

    fn initial(&self) -> usize {
        self.bounds.max.min(if self.has_endpoints { INITIAL_LIMIT * 2 } else { INITIAL_LIMIT })
    }

    pub(crate) fn started(&mut self, start: Start, is_first_attempt: bool, role: Role) {
        if self.free() == 0 {
            self.latest_probe = start.number;
        }
        self.latest = start.number;
        self.await_response(start.at);
        self.turns += u64::from(is_first_attempt);
        let turn = is_first_attempt.then_some(self.turns);
        self.load.insert(start.number, Queued { at: start.at, relay: start.relay, turn });

        let Bounds { max, timeout } = self.bounds;
        let load = self.load.len();
        if self.search.is_none() && load > 1 && matches!(role, Role::Searches { .. }) {
            self.search = timeout.map(|timeout| Box::new(Search::new(self.initial(), max, timeout)));
        }
        match (&mut self.search, role) {
            (Some(search), Role::Searches { share }) => search.started(start, load, share),
            (Some(search), Role::Delegates { slots }) => search.raise(slots),
            _ => {}
        }
    }

    /// Records the end of a request. Returns whether it belongs to a run of refusals, which means overload.
    pub(crate) fn ended(&mut self, start: Start, ending: Ending, retries: RetryScore, now: Instant) -> bool {
        let queued = self.load.remove(&start.number);
        self.stragglers -= usize::from(queued.is_none());
        self.unanswered.remove(&start.number);
        self.timeouts += usize::from(ending == Ending::TimedOut);

        match (ending, queued.and_then(|it| it.turn)) {
            (Ending::Accepted, turn) => {
                self.window.accepted(self.load.len() + 1, retries.may_be_busy());
                self.accepted(start, turn, now);
            }
            (Ending::TimedOut, Some(_)) => self.timed_out(start, now),
            (Ending::Refused, Some(turn)) => {
                self.forget(start.number);
                return start.number > self.newest_accepted && self.refused(turn, retries);
            }
            _ => self.forget(start.number),
        }
        false
    }

    fn accepted(&mut self, start: Start, turn: Option<u64>, now: Instant) {
        let latency = now - start.at;
        let is_first = self.newest_accepted == 0;
        let follow = |recent| {
            if is_first { latency } else { (recent * (LATENCY_MEMORY - 1) + latency) / LATENCY_MEMORY }
        };
        self.fastest = latency.min(follow(self.fastest));
        self.latency = follow(self.latency);
        self.slowest = latency.max(self.slowest * (SLOWEST_MEMORY - 1) / SLOWEST_MEMORY);
        self.note_silence(start, now);
        self.newest_accepted = self.newest_accepted.max(start.number);
        self.queued_timeouts = 0;
        self.await_response(now);
        if let Some(turn) = turn.filter(|_| !self.refused.is_empty()) {
            self.refused = self.refused.split_off(&turn);
        }

        self.search.iter_mut().for_each(|search| search.ended(start, false, now));
        self.release_overtaken(start, now);

        if start.number != self.latest_probe {
            self.timeouts = 0;
        } else if self.stragglers > 0 || self.has_passed_other_relay(start) {
            self.probe_at = Some(now);
        }
    }

    /// Whether the oldest request in flight began before this one, and belongs to another relay.
    fn has_passed_other_relay(&self, accepted: Start) -> bool {
        self.load.range(..accepted.number).next().is_some_and(|(_, oldest)| oldest.relay != accepted.relay)
    }

    /// Remembers the requests since the previous success, if several first attempts among them are overdue.
    fn note_silence(&mut self, accepted: Start, now: Instant) {
        let between = self.load.range(self.newest_accepted.min(accepted.number)..accepted.number);
        let overdue = between.clone().take_while(|(_, it)| now - it.at >= PATIENCE);
        if overdue.filter(|(_, it)| it.turn.is_some()).count() >= SEVERAL_TIMEOUTS {
            self.unanswered.extend(between.map(|(number, _)| *number));
        }
    }

    /// Turns the unusually slow requests that a success has overtaken into stragglers.
    fn release_overtaken(&mut self, accepted: Start, now: Instant) {
        let latency = if self.has_endpoints { now - accepted.at } else { self.slowest };
        let usual = PATIENCE.max(latency * 2);
        let mut overtaken = 0;
        while let Some((&number, request)) = self.load.first_key_value()
            && number < accepted.number
            && now - request.at >= usual
        {
            self.load.remove(&number);
            self.forget(number);
            overtaken += 1;
        }
        self.stragglers += overtaken;

        // The receiver had room for all of them, and more of their kind may follow.
        let wanted = if overtaken > 0 { self.stragglers * 2 } else { 0 };
        self.window.raise(wanted);
        if let Some(search) = self.search.as_mut().filter(|search| search.limit() < wanted) {
            search.raise(wanted);
        }
    }

    /// Returns whether the refusal belongs to a run. The limit is then what the receiver holds.
    fn refused(&mut self, turn: u64, retries: RetryScore) -> bool {
        self.refused.insert(turn);
        if self.refused.len() > MAX_RUN * 2 {
            self.refused.pop_first();
        }

        let earlier = self.refused.range(..turn).rev().zip((0..turn).rev());
        let later = self.refused.range(turn..).zip(turn..);
        let is_adjacent = |(refused, expected): &(&u64, u64)| **refused == *expected;
        let run = earlier.take_while(is_adjacent).count() + later.take_while(is_adjacent).count();

        let is_overloaded = run >= retries.needed_run();
        if is_overloaded && self.has_endpoints && self.load.is_empty() {
            // Each endpoint is paced by itself, and the next ones may be healthy.
            self.recover();
        } else if is_overloaded {
            self.window.refused(self.load.len(), retries.may_be_busy());
        }
        is_overloaded
    }

    fn timed_out(&mut self, start: Start, now: Instant) {
        let is_overtaken = start.number < self.newest_accepted;
        self.queued_timeouts += usize::from(!is_overtaken);
        if is_overtaken || self.queued_timeouts < SEVERAL_TIMEOUTS {
            return self.search.iter_mut().for_each(|search| search.ended(start, true, now));
        }

        // The receiver still works on an abandoned request, so its slot is not free.
        self.window.lower(self.load.len());
        self.forget(start.number);
        if start.number > self.restarted {
            self.restarted = self.latest;
            self.search.iter_mut().for_each(|search| search.overloaded(start, INITIAL_LIMIT));
        }
    }

    fn await_response(&mut self, now: Instant) {
        // A single fast response must not keep a queue full that outlasts the timeout.
        let latency = if self.queued_timeouts >= SEVERAL_TIMEOUTS { self.latency } else { self.fastest };
        self.probe_at = Some(now + PATIENCE.max(latency * 2));
    }

    /// Stops waiting for the latency of a request.
    fn forget(&mut self, number: u64) {
        self.search.iter_mut().for_each(|search| search.forget(number));
    }
}
