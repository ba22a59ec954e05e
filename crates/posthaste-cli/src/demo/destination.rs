//! A destination that records deliveries and injects failures.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use posthaste::{Key, MessageId, PublishError, Record};
use tokio::time::Instant;

use super::seeded_fraction;

/// The demo's destination. Clones share one log.
#[derive(Clone)]
pub(crate) struct Destination {
    seed: u64,
    fail: f64,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    deliveries: Vec<Delivery>,
    /// The number of in-flight deliveries per key.
    in_flight: HashMap<Key, u32>,
    overlaps: u64,
}

/// An accepted message.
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

    /// Accepts a message, or fails. Most failures are retryable; the others are rejections or never complete.
    pub(crate) async fn deliver(self, record: Arc<Record>) -> Result<(), PublishError> {
        let _in_flight = self.begin(&record.aggregate);
        let input = (record.aggregate.aggregate_id(), record.payload.as_deref(), record.attempt());
        // Simulate the asynchronous response of a network.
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

    /// Returns the deliveries in order of arrival, and how often two messages of one key were in flight at once.
    pub(crate) fn take_deliveries(&self) -> (Vec<Delivery>, u64) {
        let mut log = self.log();
        (std::mem::take(&mut log.deliveries), log.overlaps)
    }

    fn begin<'a>(&'a self, key: &'a Key) -> InFlight<'a> {
        let log = &mut *self.log();
        let in_flight = log.in_flight.entry(key.clone()).or_default();
        log.overlaps += u64::from(*in_flight > 0);
        *in_flight += 1;
        InFlight { destination: self, key }
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A guard that counts a delivery as in flight until it is dropped.
struct InFlight<'a> {
    destination: &'a Destination,
    key: &'a Key,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if let Some(in_flight) = self.destination.log().in_flight.get_mut(self.key) {
            *in_flight -= 1;
        }
    }
}
