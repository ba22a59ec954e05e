//! The delivery checker for numbered messages.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::latency::micros;
use crate::{Error, Latency};

type KeyOf = Box<dyn Fn(u64) -> Option<u64> + Send + Sync>;

/// A lock-free delivery checker for messages numbered from 0. It needs one bit per message, unless it records times.
pub struct Ledger {
    started: Instant,
    total: u64,
    seen: Vec<AtomicU64>,
    committed: AtomicU64,
    delivered: AtomicU64,
    duplicates: AtomicU64,
    unknown: AtomicU64,
    out_of_order: AtomicU64,
    key_of: KeyOf,
    /// Per key, the highest delivered number plus one.
    next_of_key: Vec<AtomicU64>,
    /// Per message, the microseconds from the start to its commit and to its delivery.
    times: Vec<[AtomicU64; 2]>,
}

/// Counts of incorrect deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violations {
    /// Repeated deliveries.
    pub duplicates: u64,
    /// Deliveries of messages that were never enqueued.
    pub unknown: u64,
    /// Messages that were first delivered after a later message of their key.
    pub out_of_order: u64,
}

fn zeros<T: Default>(count: u64) -> Vec<T> {
    (0..count).map(|_| T::default()).collect()
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl Ledger {
    /// Creates a ledger for `total` messages.
    pub fn new(total: u64) -> Self {
        Self {
            started: Instant::now(),
            total,
            seen: zeros(total.div_ceil(64)),
            committed: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
            duplicates: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            out_of_order: AtomicU64::new(0),
            key_of: Box::new(|_| None),
            next_of_key: Vec::new(),
            times: Vec::new(),
        }
    }

    /// Also checks that the messages of each key arrive in ascending order. `key_of` maps a number to a key below `keys`.
    pub fn with_order(self, keys: u64, key_of: impl Fn(u64) -> Option<u64> + Send + Sync + 'static) -> Self {
        Self { next_of_key: zeros(keys), key_of: Box::new(key_of), ..self }
    }

    /// Also records the time of each commit and delivery, in 16 bytes per message.
    pub fn with_times(self) -> Self {
        Self { times: zeros(self.total), ..self }
    }

    /// Records that a producer committed a message.
    pub fn record_commit(&self, number: u64) {
        self.record_time(number, 0);
        self.committed.fetch_add(1, Relaxed);
    }

    /// Records a delivery. A number out of range counts as an unknown message.
    pub fn record_delivery(&self, number: u64) {
        if number >= self.total {
            self.unknown.fetch_add(1, Relaxed);
            return;
        }
        let bit = 1 << (number % 64);
        if self.seen[index(number / 64)].fetch_or(bit, Relaxed) & bit != 0 {
            self.duplicates.fetch_add(1, Relaxed);
            return;
        }
        self.record_time(number, 1);
        if let Some(next) = (self.key_of)(number).and_then(|key| self.next_of_key.get(index(key)))
            && next.fetch_max(number + 1, Relaxed) > number
        {
            self.out_of_order.fetch_add(1, Relaxed);
        }
        self.delivered.fetch_add(1, Relaxed);
    }

    fn record_time(&self, number: u64, event: usize) {
        if let Some(times) = self.times.get(index(number)) {
            times[event].store(micros(self.started.elapsed()), Relaxed);
        }
    }

    /// The number of committed messages.
    pub fn committed(&self) -> u64 {
        self.committed.load(Relaxed)
    }

    /// The number of distinct delivered messages.
    pub fn delivered(&self) -> u64 {
        self.delivered.load(Relaxed)
    }

    /// Whether a message was delivered.
    pub fn is_delivered(&self, number: u64) -> bool {
        self.seen.get(index(number / 64)).is_some_and(|bits| bits.load(Relaxed) >> (number % 64) & 1 == 1)
    }

    /// Waits until `count` messages are delivered. It has no deadline; see [`watch`](crate::watch).
    pub async fn wait_for(&self, count: u64) {
        while self.delivered() < count {
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// The commit-to-delivery latency of the delivered messages from number `first` on, if times are recorded.
    /// A delivery that precedes the acknowledgement of its commit counts as zero.
    pub fn latency(&self, first: u64) -> Option<Latency> {
        let delivered =
            (0..).zip(&self.times).skip(index(first)).filter(|(number, _)| self.is_delivered(*number));
        Latency::of(delivered.map(|(_, [from, to])| {
            Duration::from_micros(to.load(Relaxed).saturating_sub(from.load(Relaxed)))
        }))
    }

    /// The incorrect deliveries so far.
    pub fn violations(&self) -> Violations {
        Violations {
            duplicates: self.duplicates.load(Relaxed),
            unknown: self.unknown.load(Relaxed),
            out_of_order: self.out_of_order.load(Relaxed),
        }
    }

    /// Checks that exactly `expected` messages were delivered, once each and in order.
    ///
    /// # Errors
    /// [`Error::Failed`], with the count of each kind of violation.
    pub fn check(&self, expected: u64) -> Result<(), Error> {
        let Violations { duplicates, unknown, out_of_order } = self.violations();
        let counts = [
            (expected.saturating_sub(self.delivered()), "lost"),
            (self.delivered().saturating_sub(expected), "published before they were due"),
            (duplicates, "duplicated"),
            (unknown, "published unexpectedly"),
            (out_of_order, "published out of order"),
        ];
        let found: Vec<_> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        if found.is_empty() {
            return Ok(());
        }
        Err(Error::failed(format!("of {expected} messages: {}; the results are invalid", found.join(", "))))
    }
}

impl std::fmt::Debug for Ledger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ledger({} of {} delivered)", self.delivered(), self.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(delivered: &[u64], expected: u64) -> Result<(), String> {
        let ledger = Ledger::new(4).with_order(2, |number| Some(number % 2));
        delivered.iter().for_each(|number| ledger.record_delivery(*number));
        ledger.check(expected).map_err(|error| error.to_string())
    }

    #[test]
    fn every_violation_is_reported() {
        check(&[1, 0, 3, 2], 4).unwrap();
        let cases: [(&[u64], u64, &str); 5] = [
            (&[0, 1, 2], 4, ": 1 lost;"),
            (&[0, 1, 2], 2, ": 1 published before they were due;"),
            (&[0, 1, 2, 3, 3], 4, ": 1 duplicated;"),
            (&[0, 1, 2, 3, 4], 4, ": 1 published unexpectedly;"),
            (&[2, 1, 0, 3], 4, ": 1 published out of order;"),
        ];
        for (delivered, expected, violation) in cases {
            let found = check(delivered, expected).unwrap_err();
            assert!(found.contains(violation), "{found}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn latency_covers_only_delivered_messages() {
        let ledger = Ledger::new(3).with_times();
        (0..3).for_each(|number| ledger.record_commit(number));
        for number in [1, 0] {
            tokio::time::advance(Duration::from_millis(5)).await;
            ledger.record_delivery(number);
        }
        let percentiles = |first| ledger.latency(first).map(|latency| (latency.p50_ms, latency.max_ms));
        assert_eq!([0, 1, 2].map(percentiles), [Some((5.0, 10.0)), Some((5.0, 5.0)), None]);
    }
}
