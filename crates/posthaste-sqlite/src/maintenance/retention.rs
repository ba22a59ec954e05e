//! Deletes the expired rows of the side tables.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::internal::maintenance::{Deleted, Retention};
use posthaste::{DEFAULT_DESTINATION, Error, RelayId};
use rusqlite::params;

use crate::connection::Purpose;
use crate::table::{Table, Transaction, statements};

const OPERATION: &str = "running maintenance";
/// The lane number of the row that holds the maintenance lease.
const MAINTENANCE_LANE: i64 = -1;
/// How long a relay's row is kept after its lease has expired.
const RELAY_RETENTION: Duration = Duration::from_hours(24);

statements! { acquire_lease, purge_keys, purge_inbox, purge_relays }

/// Runs the retention statements.
pub(crate) struct Deleter {
    table: Arc<Table>,
    sql: Arc<Sql>,
}

impl Deleter {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { sql: Arc::new(Sql::new(table.name())), table }
    }

    /// Runs a write transaction, which returns the number of changed rows.
    async fn write(
        &self,
        work: impl Fn(&Sql, &Transaction<'_>) -> rusqlite::Result<usize> + Send + 'static,
    ) -> Result<usize, Error> {
        let sql = self.sql.clone();
        let write = self.table.connections().run(Purpose::General, &self.table, move |table, session| {
            table.write(session, OPERATION, |tx| work(&sql, tx))
        });
        write.await
    }

    /// Runs a statement that deletes the expired rows among the `limit` oldest of a side table.
    async fn delete_oldest(
        &self,
        statement: fn(&Sql) -> &str,
        older_than: Duration,
        limit: usize,
    ) -> Result<Deleted, Error> {
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let rows =
            self.write(move |sql, tx| tx.execute(statement(sql), [limit, tx.now.minus(older_than)])).await?;
        Ok(Deleted { rows, locked: 0 })
    }
}

#[async_trait]
impl Retention for Deleter {
    async fn acquire_lease(&self, relay: RelayId, duration: Duration) -> Result<bool, Error> {
        let changed = self.write(move |sql, tx| {
            tx.create_lane(MAINTENANCE_LANE, DEFAULT_DESTINATION)?;
            tx.execute(&sql.acquire_lease, params![relay.to_string(), tx.now.plus(duration), tx.now.millis])
        });
        Ok(changed.await? > 0)
    }

    async fn purge_keys(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.delete_oldest(|sql| &sql.purge_keys, older_than, limit).await
    }

    async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.delete_oldest(|sql| &sql.purge_inbox, older_than, limit).await
    }

    /// Also truncates the write-ahead log, because this is the last statement of a cleanup step.
    async fn purge_relays(&self) -> Result<(), Error> {
        self.write(|sql, tx| tx.execute(&sql.purge_relays, [tx.now.minus(RELAY_RETENTION)])).await?;
        let truncate = self.table.connections().run(Purpose::General, &self.table, |_, session| {
            session.truncate_wal();
            Ok(())
        });
        truncate.await
    }

    /// SQLite has no server settings to warn about.
    async fn log_warnings(&self) -> Result<(), Error> {
        Ok(())
    }
}
