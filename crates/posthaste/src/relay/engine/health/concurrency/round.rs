//! A sample of the latency: the next few requests that start.
//!
//! The next few that *end* would be the fast ones, and would have been sent under an earlier limit.

use std::time::{Duration, Instant};

use crate::relay::engine::protocol::Start;

const MIN_REQUESTS: usize = 8;
const MAX_REQUESTS: usize = 32;

/// The result of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sample {
    /// The fastest response to its own requests. If none has failed, later ones that have overtaken them count too.
    pub(super) fastest: Duration,
    pub(super) median: Duration,
    /// The median number of requests in flight when its own were sent.
    pub(super) load: usize,
}

#[derive(Debug, Default)]
pub(super) struct Round {
    size: usize,
    /// The requests to ignore before it begins.
    skipped: usize,
    /// The number of its first attempt.
    first: u64,
    fastest: Option<Duration>,
    /// The load at the start of each request.
    loads: Vec<usize>,
    /// The requests without a result, in order.
    awaited: Vec<Start>,
    latencies: Vec<Duration>,
}

impl Round {
    /// Begins only after this many requests.
    pub(super) fn skip(&mut self, requests: usize) {
        self.skipped = requests;
    }

    pub(super) fn started(&mut self, start: Start, load: usize, limit: usize) {
        if self.skipped > 0 {
            self.skipped -= 1;
            return;
        }

        if self.loads.is_empty() {
            self.first = start.number;
            self.fastest = None;
            self.size = limit.clamp(MIN_REQUESTS, MAX_REQUESTS);
        }
        if self.loads.len() < self.size {
            self.loads.push(load);
            self.awaited.push(start);
        }
    }

    /// When the oldest request without a result started.
    pub(super) fn awaits_since(&self) -> Option<Instant> {
        self.awaited.first().map(|start| start.at)
    }

    /// Records a result, with its latency if it is a success. Once three quarters have a result, the next round begins.
    pub(super) fn ended(&mut self, start: Start, latency: Option<Duration>) -> Option<Sample> {
        if start.number >= self.first {
            self.fastest = self.fastest.into_iter().chain(latency).min();
        }

        let index = self.awaited.binary_search_by_key(&start.number, |it| it.number).ok()?;
        self.awaited.remove(index);
        self.latencies.extend(latency);
        if (self.loads.len() - self.awaited.len()) * 4 < self.size * 3 {
            return None;
        }

        let sample = self.sample();
        self.restart();
        sample
    }

    fn sample(&mut self) -> Option<Sample> {
        self.latencies.sort_unstable();
        self.loads.sort_unstable();

        // A request that bypasses the workers must not hide a queue in which others time out.
        let has_failures = self.latencies.len() + self.awaited.len() < self.loads.len();
        Some(Sample {
            fastest: if has_failures { *self.latencies.first()? } else { self.fastest? },
            median: self.latencies[self.latencies.len().checked_sub(1)? / 2],
            load: self.loads[self.loads.len() / 2],
        })
    }

    pub(super) fn restart(&mut self) {
        self.skipped = 0;
        self.loads.clear();
        self.awaited.clear();
        self.latencies.clear();
    }
}
