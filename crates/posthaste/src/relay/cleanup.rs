//! The retention cleanups that no running part does: those of unserved branches, and the last one of a short run.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use super::driver::{Shared, Stop, clean, store_call};
use super::settings::Retain;
use crate::error::Error;
use crate::fan_out::{Table, Tables, has_relay};
use crate::store::{RelayId, Store};

/// The last cleanup may delete this many rows of each table, and twice as many as the run has published.
const MIN_FINAL_ROWS: usize = 100_000;

/// Cleans every table once, after the parts have reached their goal. A stop request ends it.
pub(super) async fn clean_before_exit(
    outbox: &dyn Store,
    parts: &[Arc<Shared>],
    relay: RelayId,
    published: u64,
) {
    let settings = &parts[0].config.settings;
    if !settings.is_retain_explicit {
        return;
    }
    let published = usize::try_from(published).unwrap_or(usize::MAX);
    let max_rows = published.saturating_mul(2).saturating_add(MIN_FINAL_ROWS);
    let cleaning = async {
        for part in parts {
            clean(part, &part.store, relay, Duration::ZERO, max_rows).await;
        }
        if let (Some(support), Retain::For(_)) = (outbox.fan_out(), settings.retain) {
            let tables = Arc::new(Tables::new(support.store()));
            if let Err(error) = clean_unserved(tables, parts, max_rows, &mut BTreeSet::new()).await {
                parts[0].store_failed("upkeep", &error);
            }
        }
    };
    let mut stop = parts[0].stop_requests();
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| !matches!(stop, Stop::No | Stop::WhenDrained)) => {}
        () = cleaning => {}
    }
}

/// Cleans the branches that no relay serves, as after a destination has left the routes. It repeats that at the relay's
/// interval until it is dropped.
pub(super) async fn expire_copies(outbox: &dyn Store, parts: &[Arc<Shared>]) -> Infallible {
    let settings = &parts[0].config.settings;
    if let (Some(support), Retain::For(_)) = (outbox.fan_out(), settings.retain) {
        let tables = Arc::new(Tables::new(support.store()));
        let mut logged = BTreeSet::new();
        loop {
            tokio::time::sleep(settings.upkeep_every).await;
            match clean_unserved(tables.clone(), parts, usize::MAX, &mut logged).await {
                // The parts are built again before another branch is filled.
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => parts[0].store_failed("upkeep", &error),
            }
        }
    }
    std::future::pending().await
}

/// Cleans the branches that no relay serves, and returns the number that this relay does not serve. The errors in
/// `logged` are not logged again.
async fn clean_unserved(
    tables: Arc<Tables>,
    parts: &[Arc<Shared>],
    max_rows: usize,
    logged: &mut BTreeSet<String>,
) -> Result<usize, Error> {
    let tables = store_call(async move { tables.all().await }).await?;
    let is_served = |name: &str| parts.iter().any(|part| part.branch_name() == Some(name));
    let others: Vec<_> =
        tables.iter().filter_map(Table::branch).filter(|it| !is_served(&it.destination)).collect();
    for branch in &others {
        let admin = branch.admin.clone();
        match store_call(async move { admin.stats(Some(0)).await }).await {
            // The relay that serves the branch applies its own retention.
            Ok(stats) if has_relay(&stats) => {}
            // The lease expires at once, so that it never delays a relay that starts to serve the branch.
            Ok(_) => clean(&parts[0], &branch.store, RelayId::random(), Duration::ZERO, max_rows).await,
            Err(error) => {
                let text = branch.explain(&error).to_string();
                if logged.insert(text.clone()) {
                    tracing::warn!("cannot delete expired messages from {text}");
                }
            }
        }
    }
    Ok(others.len())
}
