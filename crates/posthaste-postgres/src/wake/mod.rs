//! Wakes an idle relay when a message is enqueued.
//!
//! A relay that has no work sets the idle flag (`flag.rs`), a row that every enqueue reads. Producers send `NOTIFY`
//! only while it is set. One dedicated connection listens (`listener.rs`). A notification is only a hint: the relay
//! also polls, and always reads the messages from the table.

mod flag;
mod listener;

use std::sync::{Arc, Mutex, PoisonError};

pub(crate) use flag::IdleFlag;
#[cfg(test)]
pub(crate) use flag::Sql;
pub(crate) use listener::Listener;
use posthaste::{Error, RelayId};
use tokio::task::JoinSet;

/// The idle state of one store's relays, and the task that listens for them.
pub(crate) struct Notifier {
    is_enabled: bool,
    flag: Arc<IdleFlag>,
    listener: Arc<Listener>,
    /// Started when a relay first becomes idle, and aborted on drop.
    task: Mutex<JoinSet<()>>,
}

impl Notifier {
    pub(crate) fn new(is_enabled: bool, flag: Arc<IdleFlag>, listener: Listener) -> Self {
        Self { is_enabled, flag, listener: Arc::new(listener), task: Mutex::default() }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.listener.is_listening()
    }

    /// Records whether producers should notify this relay.
    pub(crate) async fn set_idle(&self, relay: RelayId, idle: bool) -> Result<(), Error> {
        if !self.is_enabled {
            return Ok(());
        }
        let was_idle = self.listener.set_idle(relay, idle);
        if idle {
            let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
            if task.is_empty() || task.try_join_next().is_some() {
                task.spawn(self.listener.clone().run());
            }
        }
        // Notifications are useless until the listener is ready. It then sets the flag for all idle relays itself.
        if self.is_listening() || (!idle && was_idle) {
            self.flag.set(relay, idle).await?;
        }
        Ok(())
    }

    /// Forgets a relay that is leaving.
    pub(crate) fn forget(&self, relay: RelayId) {
        self.listener.set_idle(relay, false);
    }

    /// Tests whether a relay would receive notifications, without affecting a running listener.
    pub(crate) async fn probe(&self) -> Result<bool, Error> {
        self.listener.probe().await
    }
}
