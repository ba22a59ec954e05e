//! Deletes the expired rows of the side tables in small transactions, without waiting for locks.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use mysql_async::Row;
use posthaste::internal::maintenance::{Deleted, Retention};
use posthaste::{Error, RelayId};

use crate::connection::{Purpose, get};
use crate::error::Failure;
use crate::maintenance::warnings::Warnings;
use crate::table::value::{Literal, bytes, int, limit, list, micros, uuid};
use crate::table::{Statement, Table, statements};

const OPERATION: &str = "running maintenance";
const PURGING: &str = "purging";
pub(super) const MAX_ROWS_PER_STATEMENT: usize = 500;

statements! {
    struct Sql {
        acquire_lease, expired_keys, delete_keys, expired_inbox_entries, delete_inbox_entries, delete_stopped_relays,
    }
}

/// Runs the retention statements.
pub(crate) struct Deleter {
    table: Arc<Table>,
    sql: Sql,
    warnings: Arc<Warnings>,
}

#[async_trait]
impl Retention for Deleter {
    async fn acquire_lease(&self, relay: RelayId, duration: Duration) -> Result<bool, Error> {
        let values = [("relay", uuid(relay.0)), ("duration", int(micros(duration)))];
        Ok(self.table.execute(Purpose::Other, OPERATION, &self.sql.acquire_lease.bind(&values)).await? > 0)
    }

    async fn purge_keys(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let statements = [&self.sql.expired_keys, &self.sql.delete_keys];
        let key = |row: &Row| Ok(bytes(&get::<Vec<u8>>(row, "idempotency_key")?));
        self.delete_oldest(statements, key, older_than, max_rows).await
    }

    async fn purge_inbox(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let statements = [&self.sql.expired_inbox_entries, &self.sql.delete_inbox_entries];
        let key = |row: &Row| {
            let column = |name| get::<Vec<u8>>(row, name).map(|value| bytes(&value));
            Ok(Literal::raw(format!("({},{})", column("consumer")?.as_sql(), column("message_id")?.as_sql())))
        };
        self.delete_oldest(statements, key, older_than, max_rows).await
    }

    async fn purge_relays(&self) -> Result<(), Error> {
        self.table.execute(Purpose::Other, OPERATION, &self.sql.delete_stopped_relays.text()).await.map(drop)
    }

    async fn log_warnings(&self) -> Result<(), Error> {
        self.warnings.log_once().await;
        Ok(())
    }
}

impl Deleter {
    pub(crate) fn new(table: &Arc<Table>, warnings: &Arc<Warnings>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), warnings: warnings.clone() }
    }

    /// Finds the expired rows of a side table, and deletes them by their primary `key`, in small transactions.
    async fn delete_oldest(
        &self,
        [select, delete]: [&Statement; 2],
        key: fn(&Row) -> Result<Literal, Failure>,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<Deleted, Error> {
        let age = ("age", int(micros(older_than)));
        let select = select.bind(&[age.clone(), ("limit", limit(max_rows))]);
        let rows = self.table.query(Purpose::Other, PURGING, &select).await?;
        let keys = rows.iter().map(key).collect::<Result<Vec<_>, _>>();
        let mut deleted = Deleted::default();
        for chunk in
            keys.map_err(|failure| self.table.error(PURGING, failure))?.chunks(MAX_ROWS_PER_STATEMENT)
        {
            let sql = delete.bind(&[("keys", list(chunk.iter().cloned())), age.clone()]);
            deleted += delete_unlocked(&self.table, chunk.len(), &sql).await?;
        }
        Ok(deleted)
    }
}

/// Runs a statement that deletes up to `expired` rows, skipping locked ones.
pub(super) async fn delete_unlocked(table: &Table, expired: usize, sql: &str) -> Result<Deleted, Error> {
    let rows = table.execute(Purpose::Other, PURGING, sql).await?;
    Ok(Deleted::out_of(expired, usize::try_from(rows).unwrap_or(expired).min(expired)))
}
