//! Tells a queue at the receiver from messages that are slow.
//!
//! A queue delays even the fastest response of a round. So does a run of slow messages, which makes a cut an experiment:
//! only a queue gets shorter when the load is halved, and longer again when it is restored.

use std::time::{Duration, Instant};

use super::round::{Round, Sample};
use crate::relay::engine::protocol::Start;

/// A shorter delay harms nobody, and a broker needs some queue to reach its rate.
const MIN_MARGIN: Duration = Duration::from_millis(100);
/// A lower load is not worth an experiment.
const MIN_LOAD: usize = 4;
/// Up to this load, a few workers answer in waves, which makes the ratio of two latencies coarse.
const SMALL_LOAD: usize = 16;
/// Above this load, a queue is long enough to give a steady latency, and a wrong cut is expensive.
const LARGE_LOAD: usize = 32;
/// Above this latency, a cut may cost throughput. A queue that other relays share shrinks less than the load.
const LONG_LATENCY: Duration = Duration::from_secs(4);
/// A long latency of this many baselines is rarely the messages' own.
const SEVERE_BASELINES: u32 = 8;
/// A queue counts as recent for this many round trips.
const QUEUE_MEMORY_ROUND_TRIPS: u32 = 120;
/// Evidence that a latency is the messages' own counts for this many round trips.
const TOLERATED_ROUND_TRIPS: u32 = 30;

/// What the latency says about the concurrency limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Advice {
    /// Use this limit, to begin or to undo an experiment.
    Use(usize),
    /// The receiver handles about this many requests at once.
    Capacity(usize),
}

#[derive(Debug, Clone, Copy)]
struct Experiment {
    /// The round before the latest cut.
    before: Sample,
    /// What applies if that cut does not help.
    fallback: Advice,
    /// The round after that cut, while the earlier load is tried again.
    unconfirmed: Option<Sample>,
}

#[derive(Debug)]
pub(super) struct QueueDetector {
    timeout: Duration,
    round: Round,
    /// The median latency without a queue.
    baseline: Option<Duration>,
    /// The recent round with the highest load whose median was near the baseline, and until when it counts.
    calm: Option<(Sample, Instant)>,
    /// A latency that an experiment has shown to be the messages' own, and until when that is believed.
    tolerated: Option<(Duration, Instant)>,
    /// A latency that a further cut did not lower, after a queue had been found.
    floor: Duration,
    /// Until then, a queue counts as recent.
    queued_until: Option<Instant>,
    /// Until then, the receiver is known to be near its capacity.
    expected_until: Option<Instant>,
    experiment: Option<Experiment>,
}

impl QueueDetector {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            round: Round::default(),
            baseline: None,
            calm: None,
            tolerated: None,
            floor: Duration::ZERO,
            queued_until: None,
            expected_until: None,
            experiment: None,
        }
    }

    pub(super) fn baseline(&self) -> Option<Duration> {
        self.baseline
    }

    pub(super) fn is_experimenting(&self) -> bool {
        self.experiment.is_some()
    }

    /// Lets a single cut prove a short queue, because the receiver has been overloaded.
    pub(super) fn expect_queue(&mut self, until: Instant) {
        self.expected_until = Some(until);
    }

    pub(super) fn started(&mut self, start: Start, load: usize, limit: usize) {
        // A cancelled request never gets a result.
        if self.round.awaits_since().is_some_and(|since| (start.at - since) / 2 > self.timeout) {
            self.round.restart();
        }
        self.round.started(start, load, limit);
    }

    pub(super) fn ended(&mut self, start: Start, latency: Option<Duration>) -> Option<Sample> {
        self.round.ended(start, latency)
    }

    /// Discards the current round, because the load has changed for another reason. Returns how to undo an experiment.
    pub(super) fn interrupt(&mut self) -> Option<Advice> {
        self.round.restart();
        self.experiment.take().map(|experiment| experiment.fallback)
    }

    pub(super) fn judge(&mut self, sample: Sample, limit: usize, now: Instant) -> Option<Advice> {
        let baseline = self.baseline.map_or(sample.median, |baseline| baseline.min(sample.median));
        self.baseline = Some(baseline);
        if is_near(sample.median, baseline) {
            self.note_calm(sample, now);
        }
        if let Some(experiment) = self.experiment.take() {
            return Some(match experiment.unconfirmed {
                Some(after) => self.confirm(experiment, after, sample, now),
                None => self.conclude(experiment, sample, now),
            });
        }
        if !self.is_delayed(sample) {
            return None;
        }

        let tolerated =
            self.tolerated.filter(|(it, until)| now < *until && !exceeds(sample.fastest, *it, self.timeout));
        if let Some((latency, _)) = tolerated {
            self.rebase(latency.min(sample.median), now);
            None
        } else if sample.load < MIN_LOAD {
            self.rebase(sample.median, now);
            None
        } else {
            Some(self.cut(sample, Advice::Use(limit)))
        }
    }

    fn is_delayed(&self, sample: Sample) -> bool {
        self.baseline.is_some_and(|baseline| exceeds(sample.fastest, baseline, self.timeout))
    }

    fn note_calm(&mut self, sample: Sample, now: Instant) {
        if self.calm_load(sample.median, now) <= sample.load {
            self.calm = Some((sample, now + sample.median * TOLERATED_ROUND_TRIPS));
        }
    }

    /// The highest load at which the receiver has recently answered with about this latency.
    fn calm_load(&self, latency: Duration, now: Instant) -> usize {
        let calm = self.calm.filter(|(calm, until)| now < *until && is_near(latency, calm.median));
        calm.map_or(0, |(calm, _)| calm.load)
    }

    /// Takes a latency as the messages' own. Soon after a queue, a moderate rise is rather the load of another relay.
    fn rebase(&mut self, median: Duration, now: Instant) {
        let may_be_peer = self.queued_until > Some(now) && self.baseline > Some(median / 4);
        if !may_be_peer {
            self.baseline = Some(median);
        }
    }

    fn cut(&mut self, before: Sample, fallback: Advice) -> Advice {
        self.experiment = Some(Experiment { before, fallback, unconfirmed: None });
        Advice::Use(before.load.div_ceil(2))
    }

    fn conclude(&mut self, experiment: Experiment, after: Sample, now: Instant) -> Advice {
        let Experiment { before, fallback, .. } = experiment;
        let percent = latency_percent(before, after);

        // The queue was still forming during the earlier round. If that round was calm, a run of slow messages has begun.
        if percent >= 125
            && may_cut(after)
            && self.is_delayed(after)
            && self.calm_load(before.median, now) < before.load
        {
            return self.cut(after, fallback);
        }

        let needs_proof = self.needs_proof(experiment, now);

        // The first round of a burst meets only a part of its queue, and overstates the throughput.
        let was_forming = before.load <= LARGE_LOAD && before.fastest < before.median / 2;
        let shows_rate = before.load > SMALL_LOAD && !was_forming;

        // The cut has not helped. A latency that falls much less than the load means a lower throughput.
        let must_keep_rate = needs_proof && shows_rate && before.median < LONG_LATENCY;
        let most_percent = if must_keep_rate { 60 } else { 90 };
        if percent >= most_percent {
            self.rebase(after.median, now);
            match fallback {
                Advice::Use(_) => self.tolerate(after.median, now),
                Advice::Capacity(_) => self.floor = after.median,
            }
            return fallback;
        }

        // The receiver has been as fast without the cut, so a run of slow messages has ended.
        if self.calm_load(after.median, now) * 10 >= before.load * 9 {
            self.tolerate(before.median, now);
            return fallback;
        }

        // Halving the load cannot explain a larger gain.
        let least_percent = if before.load <= SMALL_LOAD { 25 } else { 38 };
        if percent < least_percent {
            if before.load > LARGE_LOAD {
                self.tolerate(before.median, now);
            }
            return fallback;
        }

        if !needs_proof {
            return self.limit_queue(before, after, now);
        }

        // The requests that restore the load do not meet the whole queue yet.
        self.round.skip(before.load / 2);
        self.experiment = Some(Experiment { unconfirmed: Some(after), ..experiment });
        Advice::Use(before.load)
    }

    /// Whether a gain can be chance, and the earlier load may be tried again. A severe queue must not return.
    fn needs_proof(&self, Experiment { before, fallback, .. }: Experiment, now: Instant) -> bool {
        let is_found = matches!(fallback, Advice::Capacity(_));
        let is_expected = before.load <= LARGE_LOAD && self.queued_until.max(self.expected_until) > Some(now);
        let severe = LONG_LATENCY.max(self.baseline.unwrap_or_default() * SEVERE_BASELINES);
        !is_found && !is_expected && before.median < severe.min(self.timeout / 2)
    }

    /// Judges the round at the `restored` load. A queue returns with that load.
    fn confirm(&mut self, experiment: Experiment, after: Sample, restored: Sample, now: Instant) -> Advice {
        let Experiment { before, fallback, .. } = experiment;

        // A queue adds about as much to the fastest response as to the median, which can also rise by chance.
        let rise = restored.median.saturating_sub(after.median);
        if restored.fastest < after.fastest + rise / 2 {
            self.tolerate(before.median, now);
            return fallback;
        }

        let is_large = before.load > LARGE_LOAD;
        let with_queue = if is_large {
            before.median * 7 / 8..=before.median * 9 / 8
        } else {
            (before.median + after.median) / 2..=before.median * 3 / 2
        };
        if with_queue.contains(&restored.median) {
            return self.limit_queue(before, after, now);
        }

        // At a lower load, an unclear result leads to another experiment.
        if is_large || latency_percent(after, restored) < 110 {
            self.tolerate(before.median, now);
        }
        fallback
    }

    /// Finds the capacity from the rounds before and after a cut that has shortened a queue.
    fn limit_queue(&mut self, before: Sample, after: Sample, now: Instant) -> Advice {
        let percent = latency_percent(before, after);
        let calm_load = self.calm_load(after.median, now);

        // By Little's law, this load gives the earlier throughput at the new latency.
        self.queued_until = Some(now + after.median * QUEUE_MEMORY_ROUND_TRIPS);
        let capacity =
            Advice::Capacity((before.load * percent).div_ceil(100).max(after.load + 1).max(calm_load));

        // If the latency has fallen as much as the load, every worker is still busy, and some of the queue may be left.
        let is_saturated = percent < 65
            && after.fastest > after.median / 2
            && !is_near(after.median, self.floor)
            && calm_load <= after.load;
        if may_cut(after) && (self.is_delayed(after) || is_saturated) {
            self.cut(after, capacity)
        } else {
            capacity
        }
    }

    fn tolerate(&mut self, latency: Duration, now: Instant) {
        self.tolerated = Some((latency, now + latency * TOLERATED_ROUND_TRIPS));
    }
}

/// Whether a latency is clearly above a baseline. The margin shrinks as the baseline nears the timeout.
pub(super) fn exceeds(latency: Duration, baseline: Duration, timeout: Duration) -> bool {
    let margin = (baseline * 3 / 4).max(MIN_MARGIN).min(timeout.saturating_sub(baseline) / 3);
    latency > baseline + margin
}

/// The median of a round, as a percentage of an earlier one.
fn latency_percent(before: Sample, after: Sample) -> usize {
    let percent = after.median.as_micros() * 100 / before.median.as_micros().max(1);
    usize::try_from(percent).unwrap_or(usize::MAX)
}

fn may_cut(sample: Sample) -> bool {
    sample.load >= MIN_LOAD && sample.median > MIN_MARGIN
}

fn is_near(latency: Duration, other: Duration) -> bool {
    latency.abs_diff(other) <= other / 4
}
