//! A sample of the latency: the next few requests that start.
//!
//! The next few that *end* would be the fast ones, and would have been sent under an earlier limit.

use std::time::{Duration, Instant};

use hashbrown::HashMap;

use crate::relay::group::start::Start;

/// A response that takes less than this part of the mean may have bypassed the workers.
const BYPASS_LATENCY: f64 = 0.25;
/// Requests that start within this time can reach a queue in any order. One that jumps a queue takes less than this part
/// of the mean.
const BURST: Duration = Duration::from_millis(50);
const JUMPED_LATENCY: f64 = 0.8;

/// The result of a round. Times are in seconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sample {
    /// The mean number of requests in flight when its own were sent.
    pub(super) load: f64,
    /// The [weighted](Weighted::by_relay) mean.
    pub(super) latency: f64,
    /// The standard deviation of the latency, relative to its mean.
    pub(super) spread: f64,
    /// The standard error of the latency, relative to its mean.
    pub(super) error: f64,
    /// The share of the requests that have timed out.
    pub(super) timed_out: f64,
    /// The most requests that one response has overtaken, plus one. A queue allows no more than it has workers.
    pub(super) parallelism: f64,
}

#[derive(Debug)]
struct Member {
    start: Start,
    load: usize,
    /// The requests of its burst that started before it.
    peers: usize,
    /// The number of requests that had ended when it started.
    ended: usize,
}

#[derive(Debug, Clone, Copy)]
struct Outcome {
    relay: usize,
    latency: f64,
    parallelism: usize,
    peers: usize,
}

/// Counts the requests that have started at about the same time.
#[derive(Debug, Default)]
pub(super) struct Burst {
    began: Option<Instant>,
    requests: usize,
}

impl Burst {
    /// Returns how many have started before this one.
    pub(super) fn add(&mut self, start: Start) -> usize {
        if self.began.is_none_or(|began| start.at > began + BURST) {
            *self = Self { began: Some(start.at), requests: 0 };
        }
        self.requests += 1;
        self.requests - 1
    }
}

#[derive(Debug, Default)]
pub(super) struct Round {
    size: usize,
    /// The requests to ignore before it begins.
    skipped: usize,
    /// In the order of their starts.
    members: Vec<Member>,
    /// Those of the members, from the fastest.
    results: Vec<Outcome>,
    timeouts: usize,
    /// The number of requests that have ended, including those that are not members.
    ended: usize,
    /// Whether the limit has been used up.
    pub(super) is_saturated: bool,
}

impl Round {
    pub(super) fn new(size: usize, skipped: usize) -> Self {
        Self { size, skipped, ..Self::default() }
    }

    /// Makes its members the last of the next `requests`.
    pub(super) fn end_after(&mut self, requests: usize) {
        self.skipped = requests.saturating_sub(self.size);
    }

    pub(super) fn started(&mut self, start: Start, load: usize, peers: usize) {
        if self.skipped > 0 {
            self.skipped -= 1;
        } else if self.members.len() < self.size {
            self.members.push(Member { start, load, peers, ended: self.ended });
        }
    }

    fn index(&self, number: u64) -> Option<usize> {
        self.members.binary_search_by_key(&number, |member| member.start.number).ok()
    }

    /// Records a success or a timeout. Returns whether the request is a member.
    pub(super) fn ended(&mut self, start: Start, is_timeout: bool, now: Instant) -> bool {
        self.ended += 1;
        let Some(index) = self.index(start.number) else { return false };

        let member = &self.members[index];
        let latency = (now - start.at).as_secs_f64();
        let parallelism = (member.load + 1).saturating_sub(self.ended - member.ended);

        let rank = self.results.partition_point(|other| other.latency < latency);
        self.results.insert(rank, Outcome { relay: start.relay, latency, parallelism, peers: member.peers });
        self.timeouts += usize::from(is_timeout);
        true
    }

    /// Leaves out a request whose failure says nothing about the latency. A later one takes its place.
    pub(super) fn forget(&mut self, number: u64) {
        if let Some(index) = self.index(number) {
            self.members.remove(index);
        }
    }

    /// The sample, once this many eighths of the members have a result. The others count as the slowest of those.
    #[expect(clippy::cast_precision_loss, reason = "the counts are small")]
    pub(super) fn sample(&self, eighths: usize) -> Option<Sample> {
        self.members.get(self.size.checked_sub(1)?)?;
        let results = self.results.get(..(self.size * eighths).div_ceil(8))?;
        let slowest = std::iter::repeat(results.last()?);
        let latencies = Weighted::by_relay(results.iter().chain(slowest).take(self.size));

        // A publisher can answer within one tick of the clock.
        let size = self.size as f64;
        let latency = latencies.mean(|latency| latency).max(f64::EPSILON);
        let spread = latencies.mean(|other| (other - latency).powi(2)).sqrt() / latency;

        let parallelism = |result: &Outcome| match result.latency / latency {
            JUMPED_LATENCY.. => result.parallelism,
            BYPASS_LATENCY.. => result.parallelism.saturating_sub(result.peers),
            _ => 0,
        };
        Some(Sample {
            load: self.members.iter().map(|member| member.load).sum::<usize>() as f64 / size,
            latency,
            spread,
            error: spread / latencies.effective_size().sqrt(),
            timed_out: self.timeouts as f64 / size,
            parallelism: self.results.iter().map(parallelism).max().unwrap_or(0) as f64,
        })
    }
}

/// The weight and the latency of each result.
struct Weighted(Vec<(f64, f64)>);

impl Weighted {
    /// Weighs each result by the mean latency of its relay, so that a relay counts by the time for which it holds slots.
    ///
    /// A plain mean would fall with the limit even without a queue, because a lower limit cuts the requests of a slow
    /// relay, but not those of a fast one.
    fn by_relay<'a>(results: impl Iterator<Item = &'a Outcome> + Clone) -> Self {
        let mut by_relay = HashMap::<usize, (f64, f64)>::new();
        let mut all = (0.0, 0.0);
        for result in results.clone() {
            for (time, count) in [by_relay.entry(result.relay).or_default(), &mut all] {
                *time += result.latency;
                *count += 1.0;
            }
        }

        let mean = |(time, count): (f64, f64)| (time / count).max(f64::EPSILON);
        Self(results.map(|result| (mean(by_relay[&result.relay]) / mean(all), result.latency)).collect())
    }

    fn total(&self) -> f64 {
        self.0.iter().map(|(weight, _)| weight).sum()
    }

    fn mean(&self, of_latency: impl Fn(f64) -> f64) -> f64 {
        self.0.iter().map(|(weight, latency)| weight * of_latency(*latency)).sum::<f64>() / self.total()
    }

    /// The number of equally weighted results whose mean is as precise.
    fn effective_size(&self) -> f64 {
        self.total().powi(2) / self.0.iter().map(|(weight, _)| weight.powi(2)).sum::<f64>()
    }
}
