//! The number of publishes that may be in flight to a destination or a target.
//!
//! It works like TCP's congestion window: it doubles with each round of prompt responses, is cut after overload, and then
//! grows slowly. Unlike in TCP, growth stops when responses are late, because a timeout wastes the receiver's work.

use std::time::{Duration, Instant};

use crate::internal::backoff::exponential;
use crate::relay::engine::buffer::Pick;
use crate::relay::engine::invariant::ensure;
use crate::relay::engine::protocol::Start;

/// After this long without a response, one more publish may start, and another whenever the silence has doubled.
const MIN_SILENCE: Duration = Duration::from_secs(1);
const MAX_EXTRAS: u32 = 8;
/// The minimum number of accepted records that earn one more slot after overload, which bounds the share of refusals.
const MIN_ACCEPTS_PER_SLOT: usize = 8;
/// Growth is slow for this long after overload.
const SLOW_GROWTH_PERIOD: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) initial: usize,
    pub(super) max: usize,
    /// The deadline for responses, if latency is to limit growth.
    pub(super) timeout: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Concurrency {
    limit: usize,
    /// The limit from which growth is slow, and until when.
    slow_growth: Option<(usize, Instant)>,
    accepts: usize,
    fastest: Option<Duration>,
    /// The attempt that last used up the limit. A limit that is not used does not grow.
    exhausted_by: u64,
    /// Failures of attempts up to this one belong to the overload that was already handled.
    reduced_at: u64,
    silent_since: Instant,
    /// The publishes that this silence has admitted beyond the limit.
    extras: u32,
    /// The latest attempt beyond the limit. If it is accepted promptly, the next one needs no silence.
    latest_extra: u64,
    may_start_extra: bool,
    /// Until then, an eighth of the slots stays free for the records that overtake slow ones.
    reserved_until: Option<Instant>,
}

impl Concurrency {
    pub(super) fn new(bounds: Bounds, now: Instant) -> Self {
        let limit = bounds.initial;
        Self {
            limit,
            slow_growth: None,
            accepts: 0,
            fastest: None,
            exhausted_by: 0,
            reduced_at: 0,
            silent_since: now,
            extras: 0,
            latest_extra: 0,
            may_start_extra: false,
            reserved_until: None,
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn check(&self, bounds: Bounds) {
        ensure((1..=bounds.max).contains(&self.limit), "a concurrency limit is between 1 and max_in_flight");
    }

    /// Which record may start now, if any. Beyond the limit, the newest tests whether only the records in flight are slow.
    pub(super) fn permit(&self, in_flight: usize, now: Instant) -> Option<Pick> {
        if in_flight < self.limit {
            return Some(Pick::Oldest);
        }

        let allows_extra = self.may_start_extra || self.next_extra(in_flight).is_some_and(|at| now >= at);
        allows_extra.then_some(Pick::Newest)
    }

    /// When a publish beyond the limit may start, if no response arrives.
    pub(super) fn next_extra(&self, in_flight: usize) -> Option<Instant> {
        if in_flight < self.limit || self.extras >= MAX_EXTRAS {
            return None;
        }

        let silence = exponential(self.silence(), self.extras, Duration::MAX);
        self.silent_since.checked_add(silence)
    }

    /// Whether this is the latest attempt beyond the limit.
    pub(super) fn is_extra(&self, start: Start) -> bool {
        start.number == self.latest_extra
    }

    fn silence(&self) -> Duration {
        MIN_SILENCE.max(self.fastest.unwrap_or_default() * 2)
    }

    /// `in_flight` includes the new attempt.
    pub(super) fn started(&mut self, start: Start, in_flight: usize) {
        if in_flight == 1 {
            self.silent_since = start.at;
            self.extras = 0;
            self.may_start_extra = false;
        }
        if in_flight > self.limit {
            if !self.may_start_extra {
                self.extras += 1;
            }
            self.may_start_extra = false;
            self.latest_extra = start.number;
        }
        if in_flight >= self.limit {
            self.exhausted_by = start.number;
        }
    }

    pub(super) fn accepted(&mut self, start: Start, bounds: Bounds, now: Instant) {
        let latency = now - start.at;
        let has_overtaken = start.at >= self.silent_since + self.silence();
        let fastest = self.fastest.map_or(latency, |fastest| fastest.min(latency));
        self.fastest = Some(fastest);
        self.end_silence(now);

        // Whether the response took at most this many quarters of the range from the fastest response to the timeout.
        let is_within = |quarters: u32| {
            bounds
                .timeout
                .is_none_or(|timeout| latency <= fastest + timeout.saturating_sub(fastest) / 4 * quarters)
        };
        if self.is_extra(start) && is_within(1) {
            self.may_start_extra = true;
            if has_overtaken {
                // The slots are taken by slow records, not by a queue.
                self.reserved_until = Some(now + SLOW_GROWTH_PERIOD);
                self.grow(self.limit, bounds, now);
            }
            return;
        }

        if !is_within(2) || self.exhausted_by < start.number {
            return;
        }

        self.accepts += 1;
        let accepts_per_slot = match self.slow_growth {
            Some((from, until)) if self.limit >= from && now < until => self.limit.max(MIN_ACCEPTS_PER_SLOT),
            // A response shows the receiver's queue one round trip ago. Only a prompt one shows that the load can double.
            _ if is_within(1) => 1,
            _ => MIN_ACCEPTS_PER_SLOT,
        };
        if self.accepts >= accepts_per_slot {
            self.grow(1, bounds, now);
        }
    }

    fn grow(&mut self, slots: usize, bounds: Bounds, now: Instant) {
        let reserved = if self.reserved_until > Some(now) { bounds.max / 8 } else { 0 };
        self.limit = (self.limit + slots).min(bounds.max - reserved).max(self.limit);
        self.accepts = 0;
    }

    /// Records a result that is evidence of the load.
    pub(super) fn end_silence(&mut self, now: Instant) {
        self.silent_since = now;
        self.extras = 0;
    }

    /// Whether the limit can be lower than when an attempt started.
    pub(super) fn can_reduce(&self, start: Start) -> bool {
        start.number <= self.reduced_at || self.limit > 1
    }

    /// Divides the limit, once for all attempts that were in flight together. `latest` is the number of the latest event.
    pub(super) fn reduce(&mut self, start: Start, divisor: usize, latest: u64, now: Instant) {
        if start.number > self.reduced_at {
            self.limit = (self.limit / divisor).max(1);
            self.slow_growth = Some((self.limit, now + SLOW_GROWTH_PERIOD));
            self.accepts = 0;
            self.reduced_at = latest;
        }
    }

    /// Ramps up again after an outage.
    pub(super) fn restart(&mut self, from: usize) {
        self.limit = from;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Bounds = Bounds { initial: 8, max: 100, timeout: Some(Duration::from_secs(10)) };

    /// Runs rounds of up to `demand` simultaneous attempts that take `latencies`. Returns the limit after each.
    fn rounds(concurrency: &mut Concurrency, demand: usize, latencies: &[u64]) -> Vec<usize> {
        let mut number = concurrency.exhausted_by.max(concurrency.reduced_at);
        let round = |millis: &u64| {
            let at = concurrency.silent_since;
            let count = concurrency.limit.min(demand);
            let starts: Vec<_> = (1..=count as u64).map(|n| Start { number: number + n, at }).collect();
            number += count as u64;
            starts.iter().zip(1..).for_each(|(start, in_flight)| concurrency.started(*start, in_flight));
            starts
                .iter()
                .for_each(|start| concurrency.accepted(*start, BOUNDS, at + Duration::from_millis(*millis)));
            concurrency.limit
        };
        latencies.iter().map(round).collect()
    }

    #[test]
    fn the_limit_doubles_while_it_is_used_and_responses_are_prompt() {
        let new = || Concurrency::new(BOUNDS, crate::clock::test_instant());
        assert_eq!(rounds(&mut new(), 1_000, &[10; 5]), [16, 32, 64, 100, 100]);
        assert_eq!(rounds(&mut new(), 20, &[10; 4]), [16, 32, 32, 32]);
        assert_eq!(rounds(&mut new(), 1_000, &[500, 2_000, 4_000, 6_000, 9_000]), [16, 32, 36, 36, 36]);
        assert_eq!(rounds(&mut new(), 1_000, &[6_000; 2]), [16, 32], "slow, but not because of a queue");
    }

    #[test]
    fn one_overload_cuts_the_limit_once_and_growth_is_then_slow() {
        let at = crate::clock::test_instant();
        let mut concurrency = Concurrency::new(Bounds { initial: 64, ..BOUNDS }, at);
        (1..=64).for_each(|number| concurrency.reduce(Start { number, at }, 4, 64, at));
        assert_eq!(rounds(&mut concurrency, 1_000, &[10; 3]), [17, 18, 19]);
    }

    #[test]
    fn silence_admits_a_few_more_and_their_success_doubles_the_limit() {
        let at = crate::clock::test_instant();
        let seconds = Duration::from_secs;
        let mut concurrency = Concurrency::new(BOUNDS, at);
        let permits = |concurrency: &Concurrency, cases: [(usize, u64); 2]| {
            cases.map(|(in_flight, after)| concurrency.permit(in_flight, at + seconds(after)))
        };
        assert_eq!(permits(&concurrency, [(7, 0), (8, 0)]), [Some(Pick::Oldest), None]);
        assert_eq!(permits(&concurrency, [(8, 0), (8, 1)]), [None, Some(Pick::Newest)]);
        let extra = Start { number: 9, at: at + seconds(1) };
        concurrency.started(extra, 9);
        assert_eq!(permits(&concurrency, [(9, 1), (9, 2)]), [None, Some(Pick::Newest)]);

        concurrency.accepted(extra, BOUNDS, extra.at);
        assert_eq!(permits(&concurrency, [(15, 1), (16, 1)]), [Some(Pick::Oldest), Some(Pick::Newest)]);
        concurrency.started(Start { number: 20, ..extra }, 17);
        assert_eq!(permits(&concurrency, [(17, 1), (17, 2)]), [None, Some(Pick::Newest)]);
    }
}
