//! Starts a relay: opens its database, and retries while that is unavailable.

use std::time::Duration;

use futures_util::FutureExt;
use posthaste::internal::backoff::exponential;
use posthaste::{Error, Relay, Summary};

use super::args::ExitArgs;
use crate::database::{Database, Target};
use crate::failure::Failure;
use crate::shutdown::StopRequests;

const MIN_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Opens the database, retrying transient errors if `wait` is set. Returns `None` if a signal arrives first.
pub(super) async fn open(
    target: &Target,
    wait: bool,
    report: impl Fn(&str),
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
        let delay = retry_delay(retries);
        tracing::warn!(reason = failure.text(), retry_in = ?delay, "the database cannot be reached; trying again");
        report(&format!("waiting for the database: {}", failure.text()));
        if requests.unless_stopped(tokio::time::sleep(delay)).await.is_none() {
            return Ok(None);
        }
        retries = retries.saturating_add(1);
    }
}

pub(super) fn retry_delay(retries: u32) -> Duration {
    exponential(MIN_RETRY_DELAY, retries, MAX_RETRY_DELAY)
}

/// Runs a relay until it is done or stopped. The caller applies `--for`.
pub(super) async fn run(relay: Relay, until: &ExitArgs) -> Result<Summary, Error> {
    if until.once {
        relay.run_once().await
    } else if until.drain {
        relay.drain().await
    } else {
        relay.run_until(std::future::pending().boxed()).await
    }
}

pub(super) async fn open_once(target: &Target) -> Result<Database, Failure> {
    let database = target.open().await?;
    // The relay retries transient errors itself, but would never recover from a read-only file.
    database.check_writable().await?;
    for warning in database.admin.warnings().await.unwrap_or_default() {
        tracing::warn!("{warning}");
    }
    Ok(database)
}
