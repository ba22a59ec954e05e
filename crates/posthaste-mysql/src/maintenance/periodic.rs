//! Repeats a maintenance pass.

use std::fmt::Debug;
use std::time::Duration;

use posthaste::Error;

/// Runs a pass at once, and then `interval` after each pass, until `stop` completes. Only an error of the first pass is
/// returned. Later passes are logged with the message `finished` or `failed`.
pub(crate) async fn repeat_until<R: Debug + Default, F: Future<Output = Result<R, Error>>>(
    interval: Duration,
    stop: impl Future<Output = ()>,
    [finished, failed]: [&str; 2],
    pass: impl Fn() -> F,
) -> Result<(), Error> {
    let mut stop = std::pin::pin!(stop);
    let mut report = pass().await?;
    loop {
        tracing::debug!(?report, "{finished}");
        tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            () = tokio::time::sleep(interval) => {}
        }
        report = pass().await.unwrap_or_else(|error| {
            tracing::warn!(error = &error as &dyn std::error::Error, "{failed}");
            R::default()
        });
    }
}
