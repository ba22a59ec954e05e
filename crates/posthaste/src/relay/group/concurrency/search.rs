//! Finds the limit at which a receiver is busy but has no long queue.
//!
//! It alternates between a base limit and a trial of a higher or lower one, and keeps the winner. A later trial corrects a
//! wrong verdict. Trials become rare while they change nothing.

#![expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "limits are small and positive"
)]

use std::time::{Duration, Instant};

use super::round::{Burst, Round, Sample};
use super::verdict::{Receiver, URGENT_LATENCY, Verdict, is_parallel};
use crate::relay::group::start::Start;

/// The eighths of a round that have a result. It is judged without the last, so that a lost request does not hold it up.
const HALF: usize = 4;
const MOST: usize = 7;
const ALL: usize = 8;
/// A round has enough requests for this relative standard error, and at least half the limit, within these bounds.
const TARGET_ERROR: f64 = 0.1;
const MIN_ROUND: usize = 8;
const MAX_ROUND: usize = 128;
const MAX_ROUND_TRIPS: usize = 6;
const MAX_ROUND_SECONDS: f64 = 8.0;
/// The most rounds between two trials of a higher limit, and between two of a lower one, which costs throughput.
const MAX_REST_UP: u32 = 8;
const MAX_REST_DOWN: u32 = 32;
const REST_GROWTH: u32 = 4;
/// A latency that has risen by this factor ends the rest before a lower limit, from this load.
const SUSPICIOUS_RISE: f64 = 1.5;
const SUSPICIOUS_LOAD: f64 = 4.0;
/// A wrong verdict is expensive at a high load. A queue must show in a further round for each multiple of it.
const HIGH_LOAD: f64 = 32.0;
const MAX_CONFIRMATIONS: u32 = 3;
/// Each round keeps this part of the parallelism of earlier ones.
const PARALLELISM_DECAY: f64 = 0.95;
/// If a higher limit only fills a queue, its responses should take no more than this part of the timeout.
const TIMEOUT_HEADROOM: f64 = 0.6;
/// Below this part of the limit, a round is the start of a burst, and has not met the whole queue.
const FULL_LOAD: f64 = 0.75;
/// Near the timeout, a trial still grows by this factor. With less, a large receiver idles for minutes.
const MIN_GROWTH: f64 = 1.25;
const MIN_GROWTH_AT_HIGH_LOAD: f64 = 1.4;

/// When the next trial in one direction is due.
#[derive(Debug, Clone, Copy)]
struct Rest {
    rounds: u32,
    next: u32,
}

impl Rest {
    const NONE: Self = Self { rounds: 0, next: 2 };
    const SHORT: Self = Self { rounds: 1, next: 2 };

    fn lengthen(&mut self, max: u32) {
        *self = Self { rounds: self.next, next: max.min(self.next * REST_GROWTH) };
    }
}

/// A trial whose round is complete.
#[derive(Debug, Clone, Copy)]
struct Trial {
    limit: usize,
    sample: Sample,
    /// The further rounds at the base that must also show a queue.
    confirmations: u32,
}

#[derive(Debug)]
pub(super) struct Search {
    max: usize,
    receiver: Receiver,
    base: usize,
    /// The base, or the limit on trial.
    limit: usize,
    round: Round,
    previous: Round,
    burst: Burst,
    unconfirmed: Option<Trial>,
    up: Rest,
    down: Rest,
    /// Whether the latest verdict has raised the base.
    is_climbing: bool,
    /// The latency at the base before the latest trial of a lower limit.
    checked_latency: f64,
    /// The requests in flight at the latest start, and the latency of the latest round.
    load: usize,
    latency: f64,
    /// The mean spread and the highest parallelism of the latest rounds.
    spread: f64,
    parallelism: f64,
    /// The number of the latest start under a limit above the base, and that limit.
    latest_above_base: u64,
    latest_trial: usize,
}

impl Search {
    pub(super) fn new(base: usize, max: usize, timeout: Duration) -> Self {
        Self {
            max,
            receiver: Receiver { timeout, share: 1.0 },
            base,
            limit: base,
            round: Round::new(MIN_ROUND, 0),
            previous: Round::default(),
            burst: Burst::default(),
            unconfirmed: None,
            up: Rest::NONE,
            down: Rest::SHORT,
            is_climbing: true,
            checked_latency: 0.0,
            load: 0,
            latency: f64::EPSILON,
            spread: 0.0,
            parallelism: 0.0,
            latest_above_base: 0,
            latest_trial: 0,
        }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    // Events

    /// `share` is this search's part of the receiver's load.
    pub(super) fn started(&mut self, start: Start, load: usize, share: f64) {
        if self.limit > self.base {
            self.latest_above_base = start.number;
            self.latest_trial = self.limit;
        }
        self.receiver.share = share;
        self.load = load;
        // The relays of a group may never get the last quarter of the slots.
        self.round.is_saturated |= load >= self.limit.min(self.max - self.max / 4);
        self.round.started(start, load, self.burst.add(start));
    }

    /// Records a success or a timeout.
    pub(super) fn ended(&mut self, start: Start, is_timeout: bool, now: Instant) {
        self.previous.ended(start, is_timeout, now);
        if !self.round.ended(start, is_timeout, now) {
            return;
        }

        if let Some(half) = self.early_room() {
            self.base = self.limit;
            self.try_higher(half);
        } else if let Some(sample) = self.round.sample(MOST) {
            // After late responses, the last ones are likely to time out.
            let sample = if self.receiver.is_late(sample) { self.round.sample(ALL) } else { Some(sample) };
            sample.into_iter().for_each(|sample| self.complete(sample));
        }
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.round.forget(number);
    }

    /// Discards the current round. A trial counts as lost.
    fn interrupt(&mut self) {
        self.unconfirmed = None;
        if self.limit == self.base { self.begin_round(self.base) } else { self.reject(self.limit) }
    }

    /// Ends any trial, and continues from a base of at least this limit. A trial of no more than that has won.
    pub(super) fn raise(&mut self, limit: usize) {
        if (self.base..=limit).contains(&self.limit) {
            self.base = self.limit;
        }
        self.interrupt();
        self.base = self.base.max(limit).min(self.max);
        self.limit = self.base;
    }

    /// Reacts to a queue that outlasts the timeout. Unless a trial has caused it, the search starts again from at most `max`.
    pub(super) fn overloaded(&mut self, start: Start, max: usize) {
        let is_from_lost_trial = start.number <= self.latest_above_base && self.latest_trial > self.base;
        if self.limit > self.base {
            self.interrupt();
        } else if !is_from_lost_trial {
            let base = (self.base / 2).clamp(1, max);
            *self = Self { is_climbing: false, ..Self::new(base, self.max, self.receiver.timeout) };
        }
    }

    // Rounds

    /// While the limit climbs, half of a round can show that there is room. Returns that half.
    fn early_room(&self) -> Option<Sample> {
        let may_climb = (self.base..self.max).contains(&self.limit) && self.unconfirmed.is_none();
        if !(self.is_climbing && may_climb && self.round.is_saturated) {
            return None;
        }

        let half = self.round.sample(HALF).filter(|half| !self.receiver.is_late(*half))?;
        let has_room = self.limit == self.base || self.receiver.shows_room(self.previous.sample(HALF)?, half);
        has_room.then_some(half)
    }

    fn complete(&mut self, sample: Sample) {
        self.latency = sample.latency;
        self.spread = self.spread.midpoint(sample.spread);
        self.parallelism = sample.parallelism.max(self.parallelism * PARALLELISM_DECAY);

        if let Some(trial) = self.unconfirmed.take() {
            self.judge(Trial { confirmations: trial.confirmations - 1, ..trial }, sample);
        } else if self.limit == self.base {
            self.rest(sample);
        } else if let Some(base) = self.previous.sample(MOST).or_else(|| self.previous.sample(HALF)) {
            let confirmations = self.confirmations(base, sample);
            self.judge(Trial { limit: self.limit, sample, confirmations }, base);
        } else {
            self.begin_round(self.base);
        }
    }

    fn confirmations(&self, base: Sample, trial: Sample) -> u32 {
        if is_parallel(self.parallelism.max(base.parallelism), base.load.max(trial.load)) {
            MAX_CONFIRMATIONS
        } else {
            MAX_CONFIRMATIONS.min((self.receiver.share * base.load / HIGH_LOAD) as u32)
        }
    }

    /// Begins a trial if one is due. A limit that is not used up gets one only if the latency has risen.
    fn rest(&mut self, sample: Sample) {
        let is_saturated = self.round.is_saturated;
        if is_saturated {
            self.up.rounds = self.up.rounds.saturating_sub(1);
            self.down.rounds = self.down.rounds.saturating_sub(1);
        }

        let is_harmless = self.receiver.is_harmless(sample);
        let has_risen = sample.latency > self.checked_latency * SUSPICIOUS_RISE;
        let is_suspicious =
            has_risen && sample.load >= SUSPICIOUS_LOAD && !is_parallel(sample.parallelism, sample.load);
        let tries_lower =
            !is_harmless && self.base > 1 && (is_suspicious || (is_saturated && self.down.rounds == 0));
        let tries_higher = is_saturated && self.base < self.max && (is_harmless || self.up.rounds == 0);

        if tries_higher && (self.is_climbing || !tries_lower) {
            self.try_higher(sample);
        } else if tries_lower {
            self.try_lower(sample);
        } else {
            self.begin_round(self.base);
        }
    }

    // Trials

    /// Compares a trial with a round at the base.
    fn judge(&mut self, trial: Trial, base: Sample) {
        let is_higher = trial.limit > self.base;
        let is_urgent = base.latency.max(trial.sample.latency) >= URGENT_LATENCY;

        // A run of slow messages must not end a climb. If the base has no queue, twice that load has a short one.
        let has_workers = is_parallel(self.parallelism, self.base as f64);
        if self.is_climbing && is_higher && has_workers && trial.sample.timed_out <= base.timed_out {
            return self.accept(trial);
        }

        match self.receiver.compare(base, trial.sample) {
            Verdict::Queue if trial.confirmations > 0 && !is_urgent => {
                self.unconfirmed = Some(trial);
                self.begin_round(self.base);
            }
            Verdict::Queue if !is_higher => self.accept(trial),
            Verdict::Room if is_higher => self.accept(trial),
            Verdict::Queue | Verdict::Room => self.reject(trial.limit),
            // A receiver without a queue is not worth another trial of a lower limit.
            Verdict::Unclear if !is_higher && is_parallel(self.parallelism, base.load) => {
                self.reject(trial.limit);
            }
            Verdict::Unclear => self.begin_round(self.base),
        }
    }

    /// Makes the limit of a trial the base, and goes on in its direction.
    fn accept(&mut self, Trial { limit, sample, .. }: Trial) {
        self.is_climbing = limit > self.base;
        self.base = limit;
        if self.is_climbing {
            self.up = Rest::NONE;
            self.down = Rest::SHORT;
        } else {
            self.up = Rest::SHORT;
            self.down = Rest::NONE;
            self.checked_latency = sample.latency;
        }

        // The next trial needs the round before it to be at the base.
        if self.limit != limit || !self.round.is_saturated {
            self.begin_round(limit);
        } else if self.is_climbing {
            self.try_higher(sample);
        } else {
            self.try_lower(sample);
        }
    }

    fn reject(&mut self, limit: usize) {
        self.is_climbing = false;
        if limit > self.base {
            self.up.lengthen(MAX_REST_UP);
        } else {
            self.down.lengthen(MAX_REST_DOWN);
        }
        self.begin_round(self.base);
    }

    fn try_higher(&mut self, Sample { load, latency, .. }: Sample) {
        let base = self.base as f64;
        let safe = load * TIMEOUT_HEADROOM * self.receiver.timeout.as_secs_f64() / latency;
        let missed_queue = safe < base && load < base * FULL_LOAD;
        if missed_queue && !self.previous.is_saturated {
            return self.begin_round(self.base);
        }

        let min_growth = if base < HIGH_LOAD { MIN_GROWTH } else { MIN_GROWTH_AT_HIGH_LOAD };
        let limit = safe.clamp(base * min_growth, base * 2.0).ceil() as usize;
        self.begin_round(limit.min(self.max));

        // Responses that arrive together make every round the start of a burst. The trial then measures the burst's end.
        if missed_queue {
            self.round.end_after(self.limit);
        }
    }

    fn try_lower(&mut self, sample: Sample) {
        self.checked_latency = sample.latency;
        // If the limit was not used up, the load has grown with the latency since the round began.
        let load = if self.round.is_saturated { sample.load } else { sample.load.max(self.load as f64) };
        let half = (load / 2.0).round() as usize;
        self.begin_round(if self.receiver.is_harmless(sample) {
            self.base
        } else {
            half.clamp(1, self.base)
        });
    }

    fn begin_round(&mut self, limit: usize) {
        let for_noise = (self.spread / TARGET_ERROR).powi(2) as usize;
        let in_time = ((limit as f64 * MAX_ROUND_SECONDS / self.latency) as usize).max(MIN_ROUND);
        let largest = MAX_ROUND.min(limit.max(self.base) * MAX_ROUND_TRIPS).min(in_time);
        let size = for_noise.max(limit / 2).max(MIN_ROUND).min(largest);
        // The first requests that raise the load do not meet the whole queue yet.
        let skipped = limit.saturating_sub(self.limit) * 3 / 5;

        self.previous = std::mem::replace(&mut self.round, Round::new(size, skipped));
        self.limit = limit;
    }
}
