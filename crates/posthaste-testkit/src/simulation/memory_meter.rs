//! Measures the records that a relay keeps in memory by tracking the lifetime of their payloads.

use std::sync::Arc;

use bytes::Bytes;
use posthaste::Record;
use tokio::time::Instant;

use super::config::{Config, DESTINATIONS};
use super::oracle::Oracle;
use crate::shared::Shared;

#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    rows: usize,
    bytes: usize,
}

pub(super) struct MemoryMeter {
    config: Arc<Config>,
    oracle: Shared<Oracle>,
    /// The number of destinations that share the window.
    served: usize,
    usage: [Usage; DESTINATIONS.len()],
    /// The checks for pauses and other relays that are running. A page can wait for one before it is admitted.
    polls: usize,
    changed_at: Instant,
}

impl MemoryMeter {
    pub(super) fn new(config: Arc<Config>, oracle: Shared<Oracle>, served: usize) -> Self {
        Self { config, oracle, served, usage: Default::default(), polls: 0, changed_at: Instant::now() }
    }

    /// Counts the record until its payload is dropped.
    pub(super) fn track(meter: &Shared<Self>, record: &mut Record) {
        let payload = record.payload.take().unwrap_or_default();
        let destination = DESTINATIONS.iter().position(|name| *name == record.event_type).unwrap_or_default();
        meter.lock().update(destination, payload.len(), usize::saturating_add);
        record.payload = Some(Bytes::from_owner(Tracked { meter: meter.clone(), destination, payload }));
    }

    /// Counts a check for pauses or other relays until the result is dropped.
    pub(super) fn poll(meter: &Shared<Self>) -> Poll {
        meter.lock().update_polls(usize::saturating_add);
        Poll(meter.clone())
    }

    fn update(&mut self, destination: usize, bytes: usize, operation: fn(usize, usize) -> usize) {
        self.check_earlier_state();
        let usage = &mut self.usage[destination];
        *usage = Usage { rows: operation(usage.rows, 1), bytes: operation(usage.bytes, bytes) };
    }

    fn update_polls(&mut self, operation: fn(usize, usize) -> usize) {
        self.check_earlier_state();
        self.polls = operation(self.polls, 1);
    }

    /// A page is admitted or dropped within an instant. Only what outlives that instant is buffered.
    fn check_earlier_state(&mut self) {
        let now = Instant::now();
        if std::mem::replace(&mut self.changed_at, now) < now {
            self.check();
        }
    }

    fn check(&self) {
        let (config, usage) = (&self.config, &self.usage[..self.config.destinations]);
        let exceeds = |usage: &[Usage], shares: usize| {
            let rows = config.window_rows * shares / self.served + shares;
            let bytes = config.window_bytes * shares / self.served + shares * config.max_payload;
            usage.iter().map(|usage| usage.rows).sum::<usize>() > rows
                || usage.iter().map(|usage| usage.bytes).sum::<usize>() > bytes
        };
        // In a group, the shares vary, and a surplus of up to the same size is left to drain.
        if exceeds(usage, self.served * if config.has_neighbour() { 2 } else { 1 }) {
            self.oracle.lock().fail(&[], &format!("a relay exceeded its window: {usage:?}"));
        }
        // With mixed keys, a record may be charged to the destination that its key waits for. A page that waits for a poll
        // counts against the window, but is not yet charged to any destination.
        let has_quotas = !config.mixed_keys && !config.has_neighbour() && self.polls == 0;
        if has_quotas && usage.chunks(1).any(|one| exceeds(one, 1)) {
            self.oracle.lock().fail(&[], &format!("a destination exceeded its quota: {usage:?}"));
        }
    }
}

pub(super) struct Poll(Shared<MemoryMeter>);

impl Drop for Poll {
    fn drop(&mut self) {
        self.0.lock().update_polls(usize::saturating_sub);
    }
}

struct Tracked {
    meter: Shared<MemoryMeter>,
    destination: usize,
    payload: Bytes,
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.payload
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.meter.lock().update(self.destination, self.payload.len(), usize::saturating_sub);
    }
}
