//! Retention cleanup, in small steps, by one relay at a time.

use std::sync::Arc;

use super::shared::Shared;
use super::tasks::store_call;
use crate::failpoint;
use crate::internal::maintenance::{BATCH_DELAY, BATCH_ROWS};
use crate::relay::events::Event;
use crate::relay::settings::Retain;
use crate::store::{RelayId, UpkeepRequest};

/// Runs the cleanup periodically until it is aborted.
pub(super) async fn run(shared: Arc<Shared>, relay: RelayId) {
    let interval = shared.config.settings.upkeep_every;
    let mut random = shared.random();
    loop {
        // Jitter separates relays that started together.
        let wait = interval / 2 + interval.mul_f64(random.f64()) / 2;
        tokio::time::sleep(wait).await;
        while step(&shared, relay).await {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }
}

/// Runs one step. Returns whether work remains.
async fn step(shared: &Shared, relay: RelayId) -> bool {
    let settings = &shared.config.settings;
    let request = UpkeepRequest {
        relay,
        lease: settings.upkeep_every.saturating_mul(3),
        keep_processed: match settings.retain {
            Retain::For(duration) => Some(duration),
            Retain::Forever | Retain::DeleteOnSettle => None,
        },
        keep_keys: Some(settings.keep_keys),
        keep_inbox: settings.keep_inbox,
        limit: BATCH_ROWS,
    };
    failpoint::hit(failpoint::BEFORE_UPKEEP);
    let store = shared.store.clone();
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
