//! A destination that keeps a book of what came in, and fails on purpose.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use posthaste::{Key, MessageId, PublishError, Record};
use tokio::time::Instant;

use super::seeded_fraction;

/// Takes deliveries. Clones share one book.
#[derive(Clone)]
pub(crate) struct Destination {
    seed: u64,
    fail: f64,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    deliveries: Vec<Delivery>,
    /// How many deliveries of each key are under way.
    in_flight: HashMap<Key, u32>,
    overlaps: u64,
}

/// A message that was taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delivery {
    pub(crate) id: MessageId,
    pub(crate) at: Instant,
}

impl Destination {
    /// A destination at which deliveries fail with the probability `fail`.
    pub(crate) fn new(seed: u64, fail: f64) -> Self {
        Self { seed, fail, log: Arc::default() }
    }

    /// Takes a message, or fails: mostly so that a retry helps, sometimes for good, sometimes without an answer.
    pub(crate) async fn deliver(self, record: Arc<Record>) -> Result<(), PublishError> {
        let _in_flight = InFlight::begin(&self, &record.aggregate);
        let input = (record.aggregate.aggregate_id(), record.payload.as_deref(), record.attempt());
        // As over a network: the answer does not come at once.
        tokio::task::yield_now().await;
        if seeded_fraction(self.seed, input) < self.fail {
            return match seeded_fraction(self.seed, (input, "kind")) {
                kind if kind < 0.1 => Err(PublishError::rejected("the demo's destination refused it")),
                kind if kind < 0.2 => std::future::pending().await,
                _ => Err(PublishError::failed("the demo's destination was busy")),
            };
        }
        self.log().deliveries.push(Delivery { id: record.id, at: Instant::now() });
        Ok(())
    }

    /// What was taken, in order of arrival, and how often two messages of one key were under way at once.
    pub(crate) fn take_deliveries(&self) -> (Vec<Delivery>, u64) {
        let mut log = self.log();
        (std::mem::take(&mut log.deliveries), log.overlaps)
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A delivery under way; over when dropped.
struct InFlight<'a> {
    destination: &'a Destination,
    key: Key,
}

impl<'a> InFlight<'a> {
    fn begin(destination: &'a Destination, key: &Key) -> Self {
        let mut log = destination.log();
        let in_flight = log.in_flight.entry(key.clone()).or_default();
        *in_flight += 1;
        if *in_flight > 1 {
            log.overlaps += 1;
        }
        drop(log);
        Self { destination, key: key.clone() }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if let Some(in_flight) = self.destination.log().in_flight.get_mut(&self.key) {
            *in_flight -= 1;
        }
    }
}
