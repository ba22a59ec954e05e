//! Notifications to the service manager (systemd's `Type=notify`). They have no effect without one.

use std::sync::Arc;

use sd_notify::NotifyState;
use tokio::task::JoinHandle;

use crate::health::Health;

/// The task that pings the watchdog while the relay is alive. Dropping it stops the task.
pub(crate) struct Watchdog(Option<JoinHandle<()>>);

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

/// Reports that startup is complete, even if the database is still unavailable, and starts pinging any watchdog.
pub(crate) fn ready(health: Arc<Health>) -> Watchdog {
    notify(&[NotifyState::Ready]);
    Watchdog(sd_notify::watchdog_enabled().map(|interval| {
        tokio::spawn(async move {
            loop {
                if health.is_alive() {
                    notify(&[NotifyState::Watchdog]);
                }
                tokio::time::sleep(interval / 2).await;
            }
        })
    }))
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
