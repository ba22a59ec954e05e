//! Opens and configures the pool's connections.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use posthaste_connect::pool::Connector;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Statement};

use super::direct::is_direct_to_primary;
use super::open::open_client;
use super::target::Target;
use crate::error::Failure;

/// Prepared statements, by their text.
pub(super) type StatementCache = Mutex<HashMap<String, Statement>>;

/// A connection and the task that drives it.
pub(super) struct Connection {
    pub(super) client: Client,
    /// Present on a direct connection to a primary. Its server session is not shared, so the settings are applied
    /// once, and a statement needs neither planning nor a transaction around it.
    pub(super) prepared: Option<StatementCache>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    /// Closes the socket immediately, even with a statement in flight.
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
pub(super) struct SlotState {
    /// Whether a prepared statement was ever missing, which reveals a pooler that was not detected.
    pub(super) is_pooled: bool,
}

pub(super) struct PostgresConnector {
    pub(super) target: Target,
    /// The `SET` commands for a direct connection.
    pub(super) settings: String,
}

impl Connector for PostgresConnector {
    type Connection = Connection;
    type SlotState = SlotState;
    type Error = Failure;

    fn timed_out() -> Failure {
        Failure::TimedOut
    }

    fn connect_allowance(&self) -> Duration {
        self.target.extra_time
    }

    fn is_reusable(&self, connection: &Connection, _: &SlotState) -> bool {
        !connection.client.is_closed()
    }

    async fn connect(&self, state: &mut SlotState) -> Result<Connection, Failure> {
        let (client, task) = open_client(&self.target).await?;
        let mut connection = Connection { client, prepared: None, task };
        let setup = tokio::time::timeout(self.target.connect_timeout, async {
            if !state.is_pooled && is_direct_to_primary(&connection.client).await? {
                connection.client.batch_execute(&self.settings).await?;
                connection.prepared = Some(StatementCache::default());
            }
            Ok::<_, tokio_postgres::Error>(connection)
        });
        Ok(setup.await.map_err(|_elapsed| Failure::TimedOut)??)
    }
}
