//! Deletes expired rows in small transactions, without waiting for locks.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use mysql_async::Row;
use posthaste::internal::maintenance::{Deleted, Retention};
use posthaste::{Error, RelayId};
use uuid::Uuid;

use crate::connection::{Purpose, get, get_uuid};
use crate::error::Failure;
use crate::maintenance::warnings::Warnings;
use crate::table::value::{Literal, after_id, bytes, int, limit, list, micros, primary_keys, uuid};
use crate::table::{Statement, Table, statements};

const OPERATION: &str = "running maintenance";
const PURGING: &str = "purging";
/// How many rows are examined for each row that may be deleted.
const SCAN_FACTOR: usize = 4;
/// How many rows one step of [`Deleter::purge_all`] examines.
const SCAN_LIMIT: usize = 2_000;
const MAX_ROWS_PER_STATEMENT: usize = 500;
pub(super) const PROCESSED: i8 = 1;
pub(super) const DEAD: i8 = -1;

statements! {
    struct Sql {
        acquire_lease, settled_rows, delete_expired, expired_keys, delete_keys, expired_inbox_entries,
        delete_inbox_entries, delete_stopped_relays,
    }
}

/// A scanned range of settled rows.
struct SettledRange {
    /// The expired rows, and whether each parks its key.
    expired: Vec<(Uuid, bool)>,
    /// The last row examined, or `None` at the end of the table.
    last: Option<Uuid>,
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

    async fn purge_range(
        &self,
        after: Uuid,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<(Deleted, Option<Uuid>), Error> {
        let scan_limit = max_rows.saturating_mul(SCAN_FACTOR).max(1_000);
        let SettledRange { expired, last } = self.scan(PROCESSED, after, older_than, scan_limit).await?;
        let ids: Vec<_> = expired.iter().map(|(id, _)| *id).collect();
        let deleted = self.delete_settled(PROCESSED, &ids, older_than, max_rows).await?;
        // If the limit was reached first, the next scan continues after the last row tried.
        let tried = &ids[..deleted.rows + deleted.locked];
        Ok((deleted, if tried.len() < ids.len() { tried.last().copied() } else { last }))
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
        self.warnings.log_multi_primary().await;
        Ok(())
    }
}

impl Deleter {
    pub(crate) fn new(table: &Arc<Table>, warnings: &Arc<Warnings>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), warnings: warnings.clone() }
    }

    /// Deletes up to `max_rows` expired rows with a status, scanning the whole table in id order if necessary. Dead
    /// letters that park a key are kept.
    pub(super) async fn purge_all(
        &self,
        status: i8,
        retention: Duration,
        max_rows: usize,
    ) -> Result<Deleted, Error> {
        let (mut deleted, mut after) = (Deleted::default(), Uuid::nil());
        while deleted.rows < max_rows {
            let SettledRange { expired, last } = self.scan(status, after, retention, SCAN_LIMIT).await?;
            let deletable = expired.into_iter().filter(|(_, parked)| status == PROCESSED || !parked);
            let ids: Vec<_> = deletable.map(|(id, _)| id).collect();
            deleted += self.delete_settled(status, &ids, retention, max_rows - deleted.rows).await?;
            let Some(last) = last else { break };
            after = last;
        }
        Ok(deleted)
    }

    /// Examines up to `max_rows` settled rows after an id.
    async fn scan(
        &self,
        status: i8,
        after: Uuid,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<SettledRange, Error> {
        let values = [
            ("status", int(status)),
            ("after", after_id(after)),
            ("age", int(micros(older_than))),
            ("limit", limit(max_rows)),
        ];
        let rows = self.table.query(Purpose::Other, PURGING, &self.sql.settled_rows.bind(&values)).await?;
        let mut range = SettledRange { expired: Vec::new(), last: None };
        for row in &rows {
            let id = get_uuid(row, "id").map_err(|failure| self.table.error(PURGING, failure))?;
            range.last = Some(id);
            if row.get("old").unwrap_or(false) {
                range.expired.push((id, row.get("parked").unwrap_or(false)));
            }
        }
        range.last = range.last.filter(|_| rows.len() >= max_rows);
        Ok(range)
    }

    /// Deletes up to `max_rows` rows by primary key, in small transactions, if they are still settled and expired.
    /// Locked rows do not count towards the limit.
    async fn delete_settled(
        &self,
        status: i8,
        mut ids: &[Uuid],
        older_than: Duration,
        max_rows: usize,
    ) -> Result<Deleted, Error> {
        let mut deleted = Deleted::default();
        while deleted.rows < max_rows && !ids.is_empty() {
            let chunk;
            (chunk, ids) = ids.split_at(MAX_ROWS_PER_STATEMENT.min(max_rows - deleted.rows).min(ids.len()));
            let values = [
                ("rows", primary_keys(chunk.iter().copied())),
                ("status", int(status)),
                ("age", int(micros(older_than))),
            ];
            deleted += self.delete(chunk.len(), &self.sql.delete_expired.bind(&values)).await?;
        }
        Ok(deleted)
    }

    /// Runs a statement that deletes up to `expired` rows, skipping locked ones.
    async fn delete(&self, expired: usize, sql: &str) -> Result<Deleted, Error> {
        let rows = self.table.execute(Purpose::Other, PURGING, sql).await?;
        Ok(Deleted::out_of(expired, usize::try_from(rows).unwrap_or(expired).min(expired)))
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
            deleted += self.delete(chunk.len(), &sql).await?;
        }
        Ok(deleted)
    }
}
