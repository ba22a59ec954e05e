//! Opens and configures the pool's connections.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use posthaste::internal::other_engine::OtherEngine;
use posthaste_connect::pool::{Connector, Source};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Statement};

use super::direct::is_direct_to_primary;
use super::engine;
use super::open::{Origin, open_client};
use super::settings::{Timeouts, session_settings};
use super::statements::StatementCache;
use super::target::Target;
use crate::error::Failure;

/// A connection and the task that drives it.
pub(crate) struct Connection {
    pub(super) client: Client,
    /// Present on a direct connection to a primary. Its server session is not shared, so the settings are applied
    /// once, and a statement needs neither planning nor a transaction around it.
    pub(super) prepared: Option<Mutex<StatementCache<Statement>>>,
    /// Whether a prepared statement was ever missing in this pool, which reveals a pooler that was not detected.
    pub(super) is_pooled: Arc<AtomicBool>,
    /// Whether it has the settings of a shared pool.
    pub(super) is_shared: bool,
    server_id: Option<u64>,
    pub(super) origin: Origin,
    /// Whether its transactions were read-only when it was opened.
    pub(super) is_read_only: bool,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    /// Closes the socket immediately, even with a statement in flight.
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) struct PostgresConnector {
    pub(super) source: Arc<Source<Target>>,
    pub(super) statement_timeout: Duration,
    pub(super) is_pooled: Arc<AtomicBool>,
    /// Set by the first connection.
    pub(super) other_engine: OnceLock<Option<OtherEngine>>,
}

impl PostgresConnector {
    /// Applies the session settings of a shared or a private pool. Only a direct connection has any.
    pub(super) async fn configure(
        &self,
        connection: &mut Connection,
        is_shared: bool,
    ) -> Result<(), tokio_postgres::Error> {
        if connection.prepared.is_some() {
            let settings = session_settings(Timeouts::new(self.statement_timeout, is_shared));
            connection.client.batch_execute(&settings).await?;
        }
        connection.is_shared = is_shared;
        Ok(())
    }
}

impl Connector for PostgresConnector {
    type Connection = Connection;
    type Error = Failure;

    const CACHES_TABLES: bool = true;

    fn timed_out() -> Failure {
        Failure::TimedOut
    }

    fn server_id(connection: &Connection) -> Option<u64> {
        connection.server_id
    }

    fn connect_allowance(&self) -> Duration {
        let target = self.source.current();
        let password_time: Duration = target.servers.iter().map(|_| self.source.password_time()).sum();
        target.extra_time + password_time
    }

    fn is_reusable(&self, connection: &Connection) -> bool {
        !connection.client.is_closed() && connection.origin.revision == self.source.revision()
    }

    async fn connect(&self, is_shared: bool) -> Result<Connection, Failure> {
        let (client, task, origin) = open_client(&self.source).await?;
        let is_pooled = self.is_pooled.clone();
        let mut connection = Connection {
            client,
            prepared: None,
            is_pooled,
            is_shared,
            server_id: None,
            origin,
            is_read_only: false,
            task,
        };

        let setup = tokio::time::timeout(self.source.current().connect_timeout, async {
            if self.other_engine.get().is_none() {
                _ = self.other_engine.set(engine::recognize(&connection.client).await?);
            }
            if !self.is_pooled.load(Ordering::Relaxed) && is_direct_to_primary(&connection.client).await? {
                connection.prepared = Some(Mutex::new(StatementCache::new()));
            }
            self.configure(&mut connection, is_shared).await?;
            connection.is_read_only = is_read_only(&connection.client).await;
            // Only a shared pool needs to know whether a new connection leads to the same server.
            if is_shared {
                connection.server_id = server_id(&connection.client).await;
            }
            Ok::<_, tokio_postgres::Error>(connection)
        });
        let result = setup.await.map_err(|_elapsed| Failure::ConnectTimedOut)?;

        result.map_err(Failure::from).map_err(|failure| match self.other_engine.get() {
            Some(Some(engine)) => engine.explain(failure.into_error("connecting", "CONNECT")).into(),
            _ => failure,
        })
    }
}

async fn is_read_only(client: &Client) -> bool {
    let sql = "SELECT WHERE pg_catalog.current_setting('transaction_read_only') = 'on'";
    client.query_typed(sql, &[]).await.is_ok_and(|rows| !rows.is_empty())
}

/// Identifies a server until it restarts or recovers from the crash of a backend. Both can lose commits. A restart
/// changes the server's start time, and a recovery resets its statistics.
async fn server_id(client: &Client) -> Option<u64> {
    let sql = "SELECT (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) || ' ' \
               || extract(epoch FROM pg_catalog.pg_stat_get_bgwriter_stat_reset_time()))";
    let rows = client.query_typed(sql, &[]).await.ok()?;
    let identity: String = rows.first()?.try_get(0).ok()?;

    let mut hasher = DefaultHasher::new();
    identity.hash(&mut hasher);
    Some(hasher.finish())
}
