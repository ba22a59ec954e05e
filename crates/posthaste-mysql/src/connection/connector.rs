//! Opens the pool's connections, and decides when to replace them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use posthaste_connect::pool::Connector;
use tokio::time::Instant;

use crate::connection::conn::{Connection, idle_timeout};
use crate::connection::target::Target;
use crate::error::Failure;

/// The settings with which connections are opened.
pub(super) struct MySqlConnector {
    pub(super) target: Target,
    /// Incremented when a connection finds its server read-only. That retires all connections, because they lead to the
    /// old primary.
    pub(super) epoch: Arc<AtomicU32>,
    pub(super) connect_timeout: Duration,
    pub(super) lock_timeout: Duration,
}

/// The failover state of one pool slot.
#[derive(Default)]
pub(super) struct SlotState {
    /// The epoch in which the slot's connection was opened.
    pub(super) epoch: u32,
    /// When a `read_only` server that lets this user write last caused a reconnect.
    pub(super) reconnected_at: Option<Instant>,
}

impl Connector for MySqlConnector {
    type Connection = Connection;
    type SlotState = SlotState;
    type Error = Failure;

    fn timed_out() -> Failure {
        Failure::TimedOut
    }

    fn connect_allowance(&self) -> Duration {
        self.target.connect_timeout.unwrap_or_default()
    }

    fn is_reusable(&self, connection: &Connection, state: &SlotState) -> bool {
        state.epoch == self.epoch.load(Ordering::Relaxed)
            && connection.used_at.elapsed() < idle_timeout(self.lock_timeout) / 2
    }

    async fn connect(&self, state: &mut SlotState) -> Result<Connection, Failure> {
        state.epoch = self.epoch.load(Ordering::Relaxed);
        Connection::open(&self.target, self.connect_timeout, self.lock_timeout).await
    }
}
