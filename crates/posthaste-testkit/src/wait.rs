//! Polling for state that a test cannot be notified of.

use std::time::Duration;

use posthaste::{Error, ErrorKind};
use tokio::time::{Instant, sleep};

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Polls until a condition holds.
///
/// # Panics
/// If it does not hold within two minutes.
pub async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {what}");
        // Frequent polls catch short-lived states, but would load the server during a long wait.
        sleep((started.elapsed() / 20).clamp(Duration::from_millis(1), Duration::from_millis(10))).await;
    }
}

/// Repeats an operation until it succeeds.
///
/// # Panics
/// If it still fails after two minutes.
pub async fn eventually<T, E: std::fmt::Debug, F: Future<Output = Result<T, E>>>(
    operation: impl Fn() -> F,
) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match operation().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "still failing: {error:?}"),
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Like [`eventually`], for a store operation that may fail only with the given error kinds.
///
/// # Panics
/// On any other error, or after two minutes.
pub async fn retry_on<T, F: Future<Output = Result<T, Error>>>(
    kinds: &[ErrorKind],
    operation: impl Fn() -> F,
) -> T {
    let check = |error: &Error| assert!(kinds.contains(&error.kind()), "{error:?}");
    eventually(|| async { operation().await.inspect_err(check) }).await
}
