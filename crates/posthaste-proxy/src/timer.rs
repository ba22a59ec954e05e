//! A timer that is more precise than Tokio's, which rounds up to whole milliseconds.

use std::time::Duration;

use tokio::time::Instant;

/// The end of a wait, which a blocked thread sleeps through.
const PRECISE_PART: Duration = Duration::from_millis(3);

pub(super) async fn sleep_until(deadline: Instant) {
    let remaining = move || deadline.saturating_duration_since(Instant::now());
    if remaining() > PRECISE_PART {
        tokio::time::sleep_until(deadline - PRECISE_PART).await;
    }
    if !remaining().is_zero() {
        #[expect(clippy::disallowed_methods, reason = "it is not on a runtime thread")]
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(remaining())).await;
    }
}
