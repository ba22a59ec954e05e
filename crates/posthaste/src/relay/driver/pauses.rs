//! Polls for paused destinations, on its own task so that nothing delays it.
//!
//! With hundreds of outboxes these polls would be most of the idle statements. So a relay in a group that has nothing to
//! publish makes only one per `idle_poll`, and catches up before it accepts the next records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, watch};

use super::shared::Shared;
use super::tasks::store_call;
use crate::error::Error;
use crate::relay::engine::protocol::Status;

/// The interval between polls, so that a pause takes effect within a second.
const INTERVAL: Duration = Duration::from_millis(750);

#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// The destinations that are paused. `None`: not known yet.
    paused: watch::Sender<Option<Vec<String>>>,
    /// Held during a poll, so that an older result never replaces a newer one.
    polling: Mutex<()>,
    /// The intervals that have ended since the relay last had records.
    idle_intervals: AtomicU64,
}

impl Pauses {
    pub(super) fn subscribe(&self) -> watch::Receiver<Option<Vec<String>>> {
        self.paused.subscribe()
    }

    pub(super) fn current(&self) -> Option<Vec<String>> {
        self.paused.borrow().clone()
    }

    /// Records that a fetch has found records, and makes up for any skipped poll.
    pub(super) async fn catch_up(&self, shared: &Shared) {
        if self.idle_intervals.swap(0, Ordering::Relaxed) > 1 && intervals_per_idle_poll(shared) > 1 {
            let _ = self.poll(shared).await;
        }
    }

    pub(super) async fn poll(&self, shared: &Shared) -> Result<(), Error> {
        let (_polling, store) = (self.polling.lock().await, shared.store.clone());
        let paused = store_call(async move { store.paused().await }).await;
        let paused = Some(paused.inspect_err(|error| shared.store_failed("paused", error))?);
        self.paused.send_if_modified(|known| std::mem::replace(known, paused) != *known);
        Ok(())
    }
}

/// Polls until it is aborted.
pub(super) async fn run(shared: Arc<Shared>) {
    let pauses = &shared.pauses;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !is_idle(&shared.health().status) {
            pauses.idle_intervals.store(0, Ordering::Relaxed);
        }
        let idle_intervals = pauses.idle_intervals.fetch_add(1, Ordering::Relaxed);
        if idle_intervals.is_multiple_of(intervals_per_idle_poll(&shared)) {
            // After an error, the last known state still applies.
            let _ = pauses.poll(&shared).await;
        }
    }
}

fn intervals_per_idle_poll(shared: &Shared) -> u64 {
    let intervals = shared.config.settings.idle_poll.as_millis() / INTERVAL.as_millis();
    if shared.config.member.is_some() { u64::try_from(intervals).unwrap_or(u64::MAX).max(1) } else { 1 }
}

/// Whether the relay has no records, and waits neither for the first result nor for a destination to be resumed.
fn is_idle(status: &Status) -> bool {
    status.queued + status.unsettled == 0
        && !status.awaits_pauses
        && status.destinations.iter().all(|destination| !destination.paused && destination.in_flight == 0)
}
