//! Progress reporting and stall detection.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Error;

const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The receiver of a benchmark's status messages.
pub trait Reporter: Send + Sync {
    /// Shows a status line.
    fn status(&self, text: &str);

    /// Shows a warning.
    fn warn(&self, text: &str);

    /// Starts a progress display, such as "5 of `total` `what`". The returned function updates it, and dropping it ends it.
    fn progress(&self, total: u64, what: &'static str) -> Box<dyn FnMut(u64) + Send>;
}

/// Runs `work`, and calls `count` ten times a second to find how many of `total` messages are done.
///
/// # Errors
/// The error of `work`, or [`Error::Failed`] if the count does not change for 60 seconds.
pub async fn watch<T>(
    total: u64,
    what: &str,
    mut count: impl FnMut() -> u64,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let stalled = async {
        let (mut last, mut changed_at) = (0, Instant::now());
        while changed_at.elapsed() <= STALL_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            let done = count();
            if done != last {
                (last, changed_at) = (done, Instant::now());
            }
        }
        Error::failed(format!("{last} of {total} {what}, then no progress for {STALL_TIMEOUT:?}"))
    };
    tokio::select! {
        result = work => result,
        error = stalled => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_stalled_work_fails() {
        let stalled = watch::<()>(9, "published", || 7, std::future::pending()).await.unwrap_err();
        assert_eq!(stalled.to_string(), "7 of 9 published, then no progress for 60s");
        let started = Instant::now();
        let slow = async {
            sleep(STALL_TIMEOUT * 3).await;
            Ok(5)
        };
        assert_eq!(watch(9, "published", || started.elapsed().as_secs(), slow).await.unwrap(), 5);
    }
}
