//! Compares two rounds at different loads.
//!
//! In a queue, the latency is proportional to the load. Without one, the load has no effect. The *slope* is the change of
//! the latency's logarithm divided by that of the load's, so it is 1 or 0.

use std::time::Duration;

use super::round::Sample;

/// A shorter latency, in seconds, harms nobody, and a broker needs some queue to reach its rate.
const HARMLESS_LATENCY: f64 = 0.1;
const MAX_HARMLESS_LATENCY: f64 = 0.8;
/// Above this slope, a higher load gains almost no throughput.
const QUEUE_SLOPE: f64 = 0.8;
/// A queue with this latency, in seconds, needs no confirmation. It changes during a round, so a lower slope is enough.
pub(super) const URGENT_LATENCY: f64 = 4.0;
const URGENT_QUEUE_SLOPE: f64 = 0.5;
/// Below this slope, the faster half of a round is enough to show that there is room.
const ROOM_SLOPE: f64 = 0.5;
/// A round had hardly any queue if its parallelism exceeds this part of its load.
const PARALLEL_SHARE: f64 = 0.7;
/// A higher load is too high if it adds more than this share of timeouts. Fewer can be lost requests.
const MAX_ADDED_TIMEOUTS: f64 = 0.125;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The latency follows the load, so the lower limit wins.
    Queue,
    /// The higher limit wins.
    Room,
    /// The load cannot explain the difference, so the messages have changed.
    Unclear,
}

/// What a search knows about its receiver.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receiver {
    pub(super) timeout: Duration,
    /// The search's part of the load. A queue gives only that part of the slope.
    pub(super) share: f64,
}

impl Receiver {
    /// Searches that share a receiver disturb each other, so they accept a longer queue.
    pub(super) fn is_harmless(self, sample: Sample) -> bool {
        sample.latency <= (HARMLESS_LATENCY / self.share.powi(2)).min(MAX_HARMLESS_LATENCY)
    }

    pub(super) fn is_late(self, sample: Sample) -> bool {
        sample.latency > self.timeout.as_secs_f64() / 2.0
    }

    pub(super) fn compare(self, first: Sample, second: Sample) -> Verdict {
        let (low, high) = if first.load < second.load { (first, second) } else { (second, first) };
        let load = (high.load / low.load).ln();
        let latency = (high.latency / low.latency).ln();
        let error = high.error.hypot(low.error);

        let allowed_timeouts = if self.is_late(high) { 0.0 } else { MAX_ADDED_TIMEOUTS };
        // The slope is between -0.5 and 1.5, give or take two standard errors.
        let is_plausible = (latency - load / 2.0).abs() <= load + 2.0 * error;
        // The doubt counts against the higher load. Below half of the load, the effect must also stand out from the noise.
        let noise = 2.0 * error * (1.0 - 2.0 * self.share);
        let slope = if high.latency >= URGENT_LATENCY { URGENT_QUEUE_SLOPE } else { QUEUE_SLOPE };
        let threshold = (slope * self.share * load - error).max(noise).max(0.0);

        if high.timed_out > low.timed_out + allowed_timeouts {
            Verdict::Queue
        } else if self.is_harmless(high) {
            Verdict::Room
        } else if !is_plausible {
            Verdict::Unclear
        } else if latency > threshold {
            Verdict::Queue
        } else {
            Verdict::Room
        }
    }

    /// Whether the faster halves of two rounds already show room for the higher load.
    pub(super) fn shows_room(self, low: Sample, high: Sample) -> bool {
        let rise = (high.latency / low.latency).ln();
        self.is_harmless(high) || rise < ROOM_SLOPE * self.share * (high.load / low.load).ln()
    }
}

/// Whether this parallelism leaves hardly any queue at a load.
pub(super) fn is_parallel(parallelism: f64, load: f64) -> bool {
    parallelism > PARALLEL_SHARE * load.max(2.0)
}
