//! Retention cleanup, in small steps, by one relay at a time.

use std::sync::Arc;
use std::time::Duration;

use super::shared::Shared;
use super::tasks::store_call;
use crate::failpoint;
use crate::internal::maintenance::{BATCH_DELAY, BATCH_ROWS};
use crate::relay::events::Event;
use crate::relay::settings::Retain;
use crate::store::{RelayId, Store, UpkeepRequest};

/// Runs the cleanup periodically until it is aborted.
pub(super) async fn run(shared: Arc<Shared>, relay: RelayId) {
    let interval = shared.config.settings.upkeep_every;
    let mut random = shared.random();
    loop {
        // Jitter separates relays that started together.
        let wait = interval / 2 + interval.mul_f64(random.f64()) / 2;
        tokio::time::sleep(wait).await;
        clean(&shared, &shared.store, relay, interval.saturating_mul(3)).await;
    }
}

/// Cleans one table, unless another relay holds its maintenance lease.
pub(in crate::relay) async fn clean(
    shared: &Shared,
    store: &Arc<dyn Store>,
    relay: RelayId,
    lease: Duration,
) {
    while step(shared, store.clone(), relay, lease).await {
        tokio::time::sleep(BATCH_DELAY).await;
    }
}

/// Runs one step. Returns whether work remains.
async fn step(shared: &Shared, store: Arc<dyn Store>, relay: RelayId, lease: Duration) -> bool {
    let settings = &shared.config.settings;
    let request = UpkeepRequest {
        relay,
        lease,
        keep_processed: match settings.retain {
            Retain::For(duration) => Some(duration),
            Retain::Forever | Retain::DeleteOnSettle => None,
        },
        keep_keys: Some(settings.keep_keys),
        keep_inbox: settings.keep_inbox,
        limit: BATCH_ROWS,
    };
    failpoint::hit(failpoint::BEFORE_UPKEEP);
    let done = store_call(async move { store.upkeep(&request).await }).await;
    failpoint::hit(failpoint::AFTER_UPKEEP);
    match done {
        Ok(report) => {
            shared.hooks.emit(&Event::Upkeep { report: &report });
            report.ours && report.more
        }
        Err(error) => {
            shared.store_failed("upkeep", &error);
            false
        }
    }
}
