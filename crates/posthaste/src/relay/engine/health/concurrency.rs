//! The controller of the number of publishes that may be in flight to a destination or a target.
//!
//! Its owner reports what happens, and only the controller changes the limit. The limit works like TCP's congestion window:
//! it doubles with each round trip of prompt responses, is cut after a queue, a timeout or throttling, and then grows slowly.
//! `docs/adr/concurrency.md` gives the reasons.

mod queue;
mod responses;
mod round;
mod silence;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use self::queue::{Advice, QueueDetector, exceeds};
use self::responses::{MANY_REQUESTS, Response, Responses, SEVERAL_REQUESTS};
use self::silence::Silence;
use super::breaker::{Basis, Breaker};
use crate::relay::engine::buffer::Pick;
use crate::relay::engine::invariant::ensure;
use crate::relay::engine::protocol::{Attempt, Start};

/// The first limit of an adaptive target.
const INITIAL_LIMIT: usize = 8;
/// Slow growth takes at least this many accepted requests for a slot, which bounds the share of refusals.
const MIN_ACCEPTS_PER_SLOT: usize = 8;
/// The part of a slot that a prompt response still earns near the timeout. With less, a large receiver idles for minutes.
const MIN_GROWTH_NEAR_TIMEOUT: f64 = 0.4;
/// Growth is slow for this long after a cut, and for at least this many round trips.
const CAUTION_PERIOD: Duration = Duration::from_secs(30);
const CAUTION_ROUND_TRIPS: u32 = 16;
/// After this long without a request, the next ones belong to another burst.
const IDLE_AFTER: Duration = Duration::from_millis(100);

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
    Refusal,
    Timeout,
    /// A timeout that the evidence blames on the message. It counts only if several requests time out together.
    BlamedTimeout,
}

/// A period of slow growth after a cut.
#[derive(Debug, Clone, Copy)]
struct Caution {
    /// Growth is slow from this limit.
    from: usize,
    until: Instant,
    /// The latency at which the receiver's capacity was found. `None` after a refusal, which does not depend on it.
    latency: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Controller {
    bounds: Bounds,
    limit: usize,
    /// A lower limit for records that have failed before, while those time out together. They may just hang, so the
    /// other records keep their slots.
    repeat_limit: Option<usize>,
    responses: Responses,
    /// The part of a further slot that responses have earned.
    credit: f64,
    caution: Option<Caution>,
    /// Until then, an eighth of the slots stays free for the records that overtake slow ones.
    reserved_until: Option<Instant>,
    marks: Marks,
    /// The requests in flight at the latest start.
    load: usize,
    /// The timeouts since a record was accepted that was not chosen for being the newest.
    timeouts: usize,
    /// The fastest response since the last timeout that cut the limit.
    fastest: Option<Duration>,
    silence: Silence,
    /// Created once requests overlap, because a destination can have thousands of targets with one key each.
    queue: Option<Box<QueueDetector>>,
}

/// The numbers of the latest attempts of each kind.
#[derive(Debug, Default)]
struct Marks {
    started: u64,
    /// It used up the limit. A limit that is not used does not grow.
    exhausting: u64,
    /// It was answered about as fast as any.
    fast: u64,
    /// It was accepted without waiting in a queue, so earlier attempts are not waiting in one either.
    prompt: u64,
    /// Failures up to this attempt belong to the overload that was already handled.
    cut: u64,
}

impl Controller {
    pub(super) fn new(bounds: Bounds, now: Instant) -> Self {
        Self {
            bounds,
            limit: bounds.initial,
            repeat_limit: None,
            responses: Responses::default(),
            credit: 0.0,
            caution: None,
            reserved_until: None,
            marks: Marks::default(),
            load: 0,
            timeouts: 0,
            fastest: None,
            silence: Silence::new(now),
            queue: None,
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn check(&self) {
        ensure(
            (1..=self.bounds.max).contains(&self.limit),
            "a concurrency limit is between 1 and max_in_flight",
        );
        ensure(
            self.queue.is_none() || self.bounds.timeout.is_some(),
            "latency counts only with a latency limit",
        );
    }

    /// Which record may start now, if any. Beyond the limit, the newest tests whether only the records in flight are slow.
    pub(super) fn permit(&self, in_flight: usize, now: Instant) -> Option<Pick> {
        if in_flight < self.limit {
            Some(Pick::Oldest)
        } else {
            self.silence.allows_extra(now).then_some(Pick::Newest)
        }
    }

    pub(super) fn admits_repeat(&self, in_flight: usize) -> bool {
        self.repeat_limit.is_none_or(|limit| in_flight < limit)
    }

    /// When a publish beyond the limit may start, if no response arrives.
    pub(super) fn next_extra(&self, in_flight: usize) -> Option<Instant> {
        (in_flight >= self.limit).then(|| self.silence.next_extra())?
    }

    /// Whether the oldest records keep timing out.
    pub(super) fn is_timing_out(&self) -> bool {
        self.timeouts >= SEVERAL_REQUESTS
    }

    /// Whether a repeat may have to wait for others that hang.
    pub(super) fn repeats_compete(&self) -> bool {
        self.is_timing_out() || self.repeat_limit.is_some()
    }

    /// Whether the limit can be lower than when an attempt started.
    pub(super) fn can_reduce(&self, start: Start) -> bool {
        start.number <= self.marks.cut || self.limit > 1
    }

    // Events

    /// `in_flight` includes the new attempt. Unless it `owns_queue`, another controller answers for the latency.
    pub(super) fn on_start(&mut self, start: Start, in_flight: usize, owns_queue: bool) {
        // An experiment needs steady traffic. A pause after timeouts is no end of the traffic.
        let was_idle = in_flight == 1 && start.at >= self.silence.since() + IDLE_AFTER;
        if was_idle && !self.is_timing_out() {
            let advice = self.interrupt();
            self.follow(advice, start.at);
        }

        self.load = in_flight;
        self.marks.started = start.number;
        if in_flight >= self.limit {
            self.marks.exhausting = start.number;
        }
        self.silence.started(start, in_flight, self.limit);

        if self.queue.is_none() && in_flight >= self.limit.min(2) {
            self.queue = self.bounds.timeout.map(|timeout| Box::new(QueueDetector::new(timeout)));
        }
        if let Some(queue) = &mut self.queue {
            queue.started(start, if owns_queue { in_flight } else { 0 }, self.limit);
        }
    }

    /// `is_newest`: the record was chosen for being the newest, as the probe of an outage.
    pub(super) fn on_accept(&mut self, attempt: &Attempt, is_newest: bool, now: Instant) {
        let start = attempt.start;
        let latency = now - start.at;
        self.fastest = Some(self.fastest.map_or(latency, |fastest| fastest.min(latency)));
        self.note_response(attempt, now);
        // A cheap request can bypass a queue.
        if !self.has_slowed_down() {
            self.free_repeats(attempt, now);
        }
        self.repeat_limit = self.repeat_limit.map(|limit| limit + 1).filter(|limit| *limit < self.limit);

        let is_delayed =
            self.bounds.timeout.is_some_and(|timeout| exceeds(latency, self.baseline(), timeout));
        if !is_delayed && self.is_within(latency, 2) {
            self.marks.prompt = self.marks.prompt.max(start.number);
        }

        let is_extra = self.silence.is_extra(start);
        let is_prompt_extra = is_extra && self.is_within(latency, 1);
        if !is_extra && !is_newest {
            self.timeouts = 0;
        }

        if is_prompt_extra && (self.silence.covers(start) || self.is_timing_out()) {
            // The slots are taken by slow records, not by a queue.
            self.reserved_until = Some(now + CAUTION_PERIOD);
            self.grow(self.limit, now);
        } else if start.number <= self.marks.exhausting.min(self.marks.prompt) {
            self.credit += self.growth(start, now);
            if self.credit >= 1.0 {
                self.credit -= 1.0;
                self.grow(1, now);
            }
        }

        self.silence.accepted(latency, is_prompt_extra, now);
        self.measure(start, Some(latency), now);
    }

    pub(super) fn on_failure(&mut self, attempt: &Attempt, is_timeout: bool, now: Instant) {
        if is_timeout {
            self.timeouts += 1;
            self.responses.timed_out(attempt);
        } else {
            self.note_response(attempt, now);
            self.free_repeats(attempt, now);
        }
        self.silence.end(now);
        self.measure(attempt.start, None, now);
    }

    /// Cuts the limit, once for all attempts that were in flight together.
    pub(super) fn on_congestion(&mut self, attempt: &Attempt, congestion: Congestion, now: Instant) {
        let start = attempt.start;
        let is_handled = start.number <= self.marks.cut;
        let is_overtaken = self.marks.fast > start.number;
        let is_crowded = self.load >= SEVERAL_REQUESTS;
        // A closed connection has the class of a timeout, but an early one has not waited in a queue.
        let is_early = self.bounds.timeout.is_some() && self.is_within(now - start.at, 2);
        let is_overrun = is_crowded && !is_early && self.is_overrun();

        match congestion {
            Congestion::Refusal if is_handled => {}
            Congestion::Refusal => {
                self.cut(self.limit / 2);
                self.slow_down(self.limit, None, now);
            }
            // A burst can reach a queue out of order, and a cheap request can bypass it. The retries must not refill it.
            _ if is_overtaken && is_overrun => self.limit_repeats(),
            // Otherwise a later request does not overtake one that waits in a queue.
            _ if is_overtaken => {}
            Congestion::BlamedTimeout if !is_crowded || is_early => {}
            // The record hangs. A lower limit would only make healthy retries wait for it.
            _ if attempt.group.is_repeat && !is_early && !self.responses.suggest_queue(self.load) => {}
            Congestion::BlamedTimeout if attempt.group.is_repeat => self.limit_repeats(),
            _ if is_early && is_handled => {}
            // The retries must find room. If they fail too, their messages are blamed, and nothing cuts the limit.
            _ if is_early => {
                self.cut(self.limit / 4);
                self.slow_down(self.limit, None, now);
            }
            _ if is_handled => self.limit = without_abandoned(self.limit),
            _ => {
                let load = if is_crowded { self.limit.min(self.load) } else { self.limit };
                self.cut(load / 2);
                self.slow_down(load * 2 / 3, Some(self.baseline()), now);
                self.fastest = None;
            }
        }
    }

    /// Ramps up again after an outage.
    pub(super) fn on_recovery(&mut self, outage: &Breaker) {
        self.limit = match outage.basis() {
            // A queue that was full is probably still nearly full.
            Basis::Target => 1,
            Basis::Destination => self.bounds.initial,
            Basis::Inferred if outage.is_confirmed() => self.limit.min(self.bounds.initial),
            Basis::Inferred => return,
        };
        // The receiver may have another speed now.
        self.queue = None;
        self.fastest = None;
    }

    /// The recent failures have turned out to be those of single messages or targets.
    pub(super) fn on_spurious_congestion(&mut self) {
        self.limit = self.limit.max(self.bounds.initial);
    }

    /// A destination with several endpoints starts with twice the limit, so that one that hangs leaves slots for the others.
    pub(super) fn on_separate_endpoint(&mut self) {
        let initial = (INITIAL_LIMIT * 2).min(self.bounds.max);
        if self.bounds.initial < initial {
            self.bounds.initial = initial;
            self.limit = self.limit.max(initial);
        }
    }

    // Latency

    fn baseline(&self) -> Duration {
        self.queue.as_ref().and_then(|queue| queue.baseline()).or(self.fastest).unwrap_or_default()
    }

    /// Whether a latency is at most this many quarters of the way from the fastest response to the timeout.
    fn is_within(&self, latency: Duration, quarters: u32) -> bool {
        let fastest = self.fastest.unwrap_or_default();
        self.bounds
            .timeout
            .is_none_or(|timeout| latency <= fastest + timeout.saturating_sub(fastest) / 4 * quarters)
    }

    /// A late response suggests a queue. A fast one shows that the requests before it do not wait in a queue.
    fn note_response(&mut self, attempt: &Attempt, now: Instant) {
        let latency = now - attempt.start.at;
        let is_late = self.bounds.timeout.is_some_and(|timeout| latency > timeout / 2);
        let is_fast = self.is_within(latency, 1);
        let response = match (is_late, is_fast) {
            (true, _) => Response::Late,
            (false, true) => Response::Fast(attempt.start.number),
            (false, false) => Response::Ordinary,
        };
        self.responses.add(attempt, response);

        if is_fast {
            self.marks.fast = self.marks.fast.max(attempt.start.number);
        }
    }

    /// Whether a recent response was late, although the receiver can answer much faster.
    fn has_slowed_down(&self) -> bool {
        self.responses.late() > 0
            && self.bounds.timeout.is_some_and(|timeout| !self.is_within(timeout / 2, 1))
    }

    /// Whether many requests have timed out after more than one late response.
    fn is_overrun(&self) -> bool {
        let has_queue = self.responses.suggest_queue(self.load) && self.responses.late() > 1;
        has_queue && self.timeouts >= MANY_REQUESTS && self.has_slowed_down()
    }

    fn measure(&mut self, start: Start, latency: Option<Duration>, now: Instant) {
        let Some(queue) = &mut self.queue else { return };
        let Some(sample) = queue.ended(start, latency) else { return };
        self.silence.expect(sample.fastest);
        if let Some(caution) = self.caution {
            queue.expect_queue(caution.until);
        }
        let advice = queue.judge(sample, self.limit, now);
        self.follow(advice, now);
    }

    fn interrupt(&mut self) -> Option<Advice> {
        self.queue.as_mut()?.interrupt()
    }

    // The limit

    fn follow(&mut self, advice: Option<Advice>, now: Instant) {
        let Some(Advice::Use(limit) | Advice::Capacity(limit)) = advice else { return };
        self.limit = limit.min(self.bounds.max);
        if matches!(advice, Some(Advice::Capacity(_))) {
            self.slow_down(limit, Some(self.baseline()), now);
        }
    }

    fn cut(&mut self, limit: usize) {
        self.limit = limit.max(1);
        self.marks.cut = self.marks.started;
        self.interrupt();
    }

    fn limit_repeats(&mut self) {
        self.repeat_limit = Some(self.repeat_limit.map_or(self.load / 2, without_abandoned));
    }

    /// Ends the limit of the repeats, if this is a fast response to a first attempt.
    fn free_repeats(&mut self, attempt: &Attempt, now: Instant) {
        if !attempt.group.is_repeat && self.is_within(now - attempt.start.at, 1) {
            self.repeat_limit = None;
        }
    }

    fn slow_down(&mut self, from: usize, latency: Option<Duration>, now: Instant) {
        let period = CAUTION_PERIOD.max(latency.unwrap_or_default() * CAUTION_ROUND_TRIPS);
        self.caution = Some(Caution { from, until: now + period, latency });
        self.credit = 0.0;
    }

    /// The part of a slot that a response earns if it has not waited in a queue.
    fn growth(&self, start: Start, now: Instant) -> f64 {
        if self.queue.as_ref().is_some_and(|queue| queue.is_experimenting()) {
            return 0.0;
        }

        let latency = now - start.at;
        let ratio =
            |part: Duration, whole: Duration| if part < whole { part.div_duration_f64(whole) } else { 1.0 };
        let accepts_per_slot = self.limit.max(MIN_ACCEPTS_PER_SLOT);
        let rate = match self.caution.filter(|it| now < it.until && self.limit >= it.from) {
            Some(Caution { latency: None, .. }) => 1.0 / accepts_per_slot as f64,
            // A fast message says little about the capacity for the slow ones. At twice that capacity, it is outdated.
            Some(Caution { latency: Some(usual), from, .. }) if self.limit <= from * 2 => {
                ratio(latency, usual) / accepts_per_slot.min(MIN_ACCEPTS_PER_SLOT * 2) as f64
            }
            // The baseline can include a queue of other clients, so only a response far from the timeout doubles the load.
            _ if start.number == self.marks.prompt && !self.is_within(latency, 1) => {
                1.0 / MIN_ACCEPTS_PER_SLOT as f64
            }
            _ => 1.0,
        };

        // If every worker is busy, the latency grows with the load, and must still stay below the timeout.
        let baseline = self.baseline();
        let headroom =
            self.bounds.timeout.map_or(1.0, |timeout| ratio(timeout.saturating_sub(baseline), baseline));
        rate.min(headroom.max(MIN_GROWTH_NEAR_TIMEOUT))
    }

    fn grow(&mut self, slots: usize, now: Instant) {
        let max = self.bounds.max;
        let reserved = if self.reserved_until > Some(now) { max / 8 } else { 0 };
        self.limit = self.limit.saturating_add(slots).min(max - reserved).max(self.limit);
    }
}

/// A limit after a further timeout. The receiver still works on the abandoned request, so its slot is not free.
fn without_abandoned(limit: usize) -> usize {
    if limit > 2 { limit - 1 } else { limit }
}
