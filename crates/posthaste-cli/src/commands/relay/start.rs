//! Opens the database at startup, and retries while it is unavailable.

use std::time::Duration;

use posthaste::internal::backoff::exponential;

use super::monitor::Monitor;
use crate::database::{Database, Target};
use crate::failure::Failure;
use crate::shutdown::StopRequests;

const MIN_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Opens the database, retrying transient errors if `wait` is set. Returns `None` if a signal arrives first.
pub(super) async fn open(
    target: &Target,
    wait: bool,
    monitor: &Monitor,
    requests: &mut StopRequests,
) -> Result<Option<Database>, Failure> {
    let mut retries = 0;
    loop {
        let failure = match requests.unless_stopped(open_once(target)).await.transpose() {
            Ok(database) => return Ok(database),
            Err(failure) => failure,
        };
        if !wait || !failure.is_transient() {
            return Err(failure);
        }
        let delay = exponential(MIN_RETRY_DELAY, retries, MAX_RETRY_DELAY);
        tracing::warn!(reason = failure.text(), retry_in = ?delay, "the database cannot be reached; trying again");
        monitor.waiting(&format!("waiting for the database: {}", failure.text()));
        if requests.unless_stopped(tokio::time::sleep(delay)).await.is_none() {
            return Ok(None);
        }
        retries = retries.saturating_add(1);
    }
}

async fn open_once(target: &Target) -> Result<Database, Failure> {
    let database = target.open().await?;
    // The relay retries transient errors itself, but would never recover from a read-only file.
    database.check_writable().await?;
    for warning in database.admin.warnings().await.unwrap_or_default() {
        tracing::warn!("{warning}");
    }
    Ok(database)
}
