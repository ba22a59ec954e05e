//! Opens the pool's connections, and decides when to replace them.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use posthaste_connect::pool::{Connector, Source};
use tokio::time::Instant;

use crate::connection::conn::{Connection, Timeouts};
use crate::connection::target::Target;
use crate::error::Failure;

/// In a shared pool, a statement on a locked table must soon free its connection. The server counts whole seconds.
const SHARED_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings with which connections are opened.
pub(super) struct MySqlConnector {
    pub(super) source: Source<Target>,
    /// The default database. A pool for many outboxes has none, because they may be in different databases.
    pub(super) database: Option<String>,
    pub(super) timeouts: Timeouts,
    pub(super) failover: Arc<Failover>,
}

/// What the connections of a pool have learned about switchovers.
#[derive(Default)]
pub(super) struct Failover {
    /// Incremented when a connection finds its server read-only. That retires all connections, because they lead to the
    /// old primary.
    pub(super) epoch: AtomicU32,
    /// When a `read_only` server that lets this user write last caused a reconnect.
    pub(super) reconnected_at: Mutex<Option<Instant>>,
}

impl MySqlConnector {
    /// The time limits of a connection in a shared or a private pool.
    pub(super) fn pooled_timeouts(&self, is_shared: bool) -> Timeouts {
        if is_shared { Timeouts { lock: SHARED_LOCK_TIMEOUT, ..self.timeouts } } else { self.timeouts }
    }

    pub(super) async fn open(
        &self,
        database: Option<&str>,
        timeouts: Timeouts,
    ) -> Result<Connection, Failure> {
        let epoch = self.failover.epoch.load(Ordering::Relaxed);
        Connection::open(&self.source, database, timeouts, epoch).await
    }
}

impl Connector for MySqlConnector {
    type Connection = Connection;
    type Error = Failure;

    fn timed_out() -> Failure {
        Failure::TimedOut
    }

    fn server_id(connection: &Connection) -> Option<u64> {
        Some(connection.server_id)
    }

    fn connect_allowance(&self) -> Duration {
        self.source.current().connect_timeout.unwrap_or_default() + self.source.password_time()
    }

    fn is_reusable(&self, connection: &Connection) -> bool {
        connection.epoch == self.failover.epoch.load(Ordering::Relaxed)
            && connection.revision == self.source.revision()
            && connection.used_at.elapsed() < self.timeouts.idle / 2
    }

    async fn connect(&self, is_shared: bool) -> Result<Connection, Failure> {
        self.open(self.database.as_deref(), self.pooled_timeouts(is_shared)).await
    }
}
