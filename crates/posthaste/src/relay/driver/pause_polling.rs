//! Polls for paused destinations, on its own task so that nothing delays it.
//!
//! With hundreds of outboxes these polls would be most of the idle statements. So a relay in a group that has nothing to
//! publish makes only one per `idle_poll`, and catches up before it accepts the next records.

use std::sync::Arc;
use std::time::Duration;

use super::role::Role;
use super::shared::{Shared, Stop};
use super::tasks::store_call;
use crate::error::Error;
use crate::relay::engine::protocol::Status;

/// The interval between polls, so that a pause takes effect within a second.
const INTERVAL: Duration = Duration::from_millis(750);

pub(super) async fn poll(shared: &Shared) -> Result<(), Error> {
    let store = match &shared.role {
        Role::Outbox { .. } => shared.store.clone(),
        Role::Branch(outbox) => outbox.clone(),
    };
    let read = async {
        let paused = store_call(async move { store.paused().await }).await?;
        shared.role.on_paused(&paused);
        // This precedes the result, so that no message overtakes those in a new branch.
        if shared.role.is_outdated() {
            shared.request_stop(Stop::Gracefully);
        }
        Ok(paused)
    };
    shared.pauses.update(read).await.inspect_err(|error| shared.store_failed("paused", error))
}

/// Records that a fetch has found records, and makes up for any skipped poll.
pub(super) async fn catch_up(shared: &Shared) {
    if shared.pauses.end_idle_intervals() > 1 && intervals_per_idle_poll(shared) > 1 {
        let _ = poll(shared).await;
    }
}

/// Polls until it is aborted.
pub(super) async fn run(shared: Arc<Shared>) {
    let pauses = &shared.pauses;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !is_idle(&shared.health().status) {
            pauses.end_idle_intervals();
        }
        if pauses.count_idle_interval().is_multiple_of(intervals_per_idle_poll(&shared)) {
            // After an error, the last known state still applies.
            let _ = poll(&shared).await;
        }
    }
}

fn intervals_per_idle_poll(shared: &Shared) -> u64 {
    let intervals = shared.config.settings.idle_poll.as_millis() / INTERVAL.as_millis();
    if shared.config.member.is_grouped { u64::try_from(intervals).unwrap_or(u64::MAX).max(1) } else { 1 }
}

/// Whether the relay has no records, and waits neither for the first result nor for a destination to be resumed.
fn is_idle(status: &Status) -> bool {
    status.queued + status.unsettled == 0
        && !status.awaits_pauses
        && status.destinations.iter().all(|destination| !destination.paused && destination.in_flight == 0)
}
