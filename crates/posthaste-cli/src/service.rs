//! Notifications to the service manager (systemd's `Type=notify`). They have no effect without one.

use std::time::Duration;

use posthaste_runtime::internal::Monitor;
use sd_notify::NotifyState;
use tokio::task::JoinSet;

/// Reports that startup is complete, even if the database is still unavailable, and starts pinging any watchdog
/// while the relay is alive. Dropping the result stops the pings.
pub(crate) fn ready(monitor: Monitor) -> JoinSet<()> {
    notify(&[NotifyState::Ready]);
    let ping = |interval: Duration| async move {
        loop {
            if monitor.is_alive() {
                notify(&[NotifyState::Watchdog]);
            }
            tokio::time::sleep(interval / 2).await;
        }
    };
    sd_notify::watchdog_enabled().map(ping).into_iter().collect()
}

/// Sets the human-readable status.
pub(crate) fn status(text: &str) {
    notify(&[NotifyState::Status(text)]);
}

/// Reports that shutdown has begun.
pub(crate) fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!(%error, "cannot notify the service manager");
    }
}
