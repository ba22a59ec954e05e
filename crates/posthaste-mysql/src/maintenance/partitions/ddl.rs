//! Reads an outbox's partitions, and creates and drops them.

use std::sync::Arc;
use std::time::Duration;

use posthaste::dialect::MySqlTable;
use posthaste::{Error, ErrorKind};

use crate::connection::{Session, first, get};
use crate::error::Failure;
use crate::maintenance::lock::{check_lock_name, release_lock, take_lock};
use crate::maintenance::partitions::plan::{PartitionPlan, PartitionReport, Partitions};
use crate::options::Partition;
use crate::schema::Catalog;
use crate::table::value::{Literal, limit};
use crate::table::{Table, statements};

const OPERATION: &str = "maintaining partitions";
/// How long a change may wait for its lock. Other sessions queue behind it for that time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for all changes together.
const MAX_DURATION: Duration = Duration::from_hours(1);
/// A split copies the last partition and blocks producers meanwhile. These limits keep that to a fraction of a second.
const MAX_COPIED_ROWS: usize = 10_000;
const MAX_COPIED_BYTES: u64 = 16 << 20;

statements! { struct Sql { list_partitions, partition_has_pending, partition_size } }

/// Applies partition plans to one outbox.
pub(crate) struct Partitioner {
    table: Arc<Table>,
    sql: Sql,
    catalog: Arc<Catalog>,
    /// The partition interval of a new outbox.
    interval: Option<Partition>,
}

impl Partitioner {
    pub(crate) fn new(table: &Arc<Table>, catalog: &Arc<Catalog>, interval: Option<Partition>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), catalog: catalog.clone(), interval }
    }

    /// The interval of the newest bounded partition.
    pub(crate) async fn current_interval(&self) -> Result<Option<Partition>, Error> {
        let error = |failure| self.error(failure, false);
        let mut session =
            self.table.connections.dedicated(MAX_DURATION, LOCK_TIMEOUT).await.map_err(error)?;
        Ok(self.partitions(&mut session).await.map_err(error)?.interval())
    }

    /// How far into the future the bounded partitions reach.
    pub(crate) async fn lookahead(&self, session: &mut Session) -> Result<Duration, Failure> {
        Ok(self.partitions(session).await?.lookahead())
    }

    /// The query that lists the partitions. Its only row has no name if the outbox is not partitioned.
    pub(crate) fn list_sql(&self) -> String {
        self.sql.list_partitions.bind(&self.table.catalog_name(""))
    }

    /// Creates the first partitions of a new outbox, if it is partitioned.
    pub(crate) async fn create_first(&self) -> Result<(), Error> {
        if let Some(every) = self.interval {
            // The default lock name is shared by outboxes of this name in all databases of the server.
            let name = self.table.name.hash_in(&self.table.database);
            let plan = PartitionPlan::new(every).lock_name(format!("posthaste:first:{name:08x}"));
            self.maintain(&plan).await?;
        }
        Ok(())
    }

    pub(crate) async fn maintain(&self, plan: &PartitionPlan) -> Result<PartitionReport, Error> {
        let name = plan.lock_name.clone().unwrap_or_else(|| self.table.name.lock_name("outbox:partitions:"));
        check_lock_name(&name)?;
        if plan.retention.is_some_and(|retention| retention.is_zero()) {
            return Err(Error::new(
                ErrorKind::InvalidInput,
                "retention is zero; leave it out to keep all partitions",
            ));
        }
        // Closing the connection at the end releases all locks.
        let session = self.table.connections.dedicated(MAX_DURATION, LOCK_TIMEOUT).await;
        let drops = plan.retention.is_some();
        let mut session = session.map_err(|failure| self.error(failure, drops))?;
        let maintained = self.maintain_in(&mut session, plan, &name).await;
        release_lock(session, &name).await;
        maintained.map_err(|failure| self.error(failure, drops))
    }

    async fn maintain_in(
        &self,
        session: &mut Session,
        plan: &PartitionPlan,
        lock_name: &str,
    ) -> Result<PartitionReport, Failure> {
        let mut report =
            PartitionReport { ours: take_lock(session, lock_name).await?, ..PartitionReport::default() };
        if !report.ours {
            return Ok(report);
        }
        let existing = self.partitions(session).await?;
        let missing = existing.missing(plan);
        if !missing.is_empty() && !plan.allow_blocking && self.is_large(session, &existing.last).await? {
            tracing::warn!(
                partition = existing.last,
                "no partitions were created: splitting the last one would block producers while its rows are copied"
            );
            report.postponed.push(PartitionReport::BLOCKING_SPLIT.to_owned());
        } else if !missing.is_empty() {
            let split = self.split(session, &existing, &missing).await;
            if completed(split)? {
                report.created = missing.into_iter().map(|(name, _)| name).collect();
            } else {
                report.postponed.push("create".to_owned());
            }
        }
        let expired = existing.expired(plan);
        if !expired.is_empty() {
            self.drop_expired(session, expired, &mut report).await?;
        }
        Ok(report)
    }

    async fn is_large(&self, session: &mut Session, partition: &str) -> Result<bool, Failure> {
        let partition = ("partition", Literal::raw(MySqlTable::quote(partition)));
        let sql = self.sql.partition_size.bind(&[partition, ("limit", limit(MAX_COPIED_ROWS + 1))]);
        let size = session.rows_at(&sql, 1).await?;
        Ok(first::<usize>(&size, "total")? > MAX_COPIED_ROWS
            || first::<u64>(&size, "bytes")? > MAX_COPIED_BYTES)
    }

    /// Splits the last partition, which is empty as long as maintenance runs on time.
    async fn split(
        &self,
        session: &mut Session,
        existing: &Partitions,
        missing: &[(String, i64)],
    ) -> Result<(), Failure> {
        let last = MySqlTable::quote(&existing.last);
        let parts = missing
            .iter()
            .map(|(name, end)| format!("PARTITION {} VALUES LESS THAN ({end})", MySqlTable::quote(name)));
        let parts: Vec<_> = parts.chain([format!("PARTITION {last} VALUES LESS THAN MAXVALUE")]).collect();
        let split = format!(
            "ALTER TABLE {} REORGANIZE PARTITION {last} INTO ({})",
            self.table.name,
            parts.join(", ")
        );
        session.query(&split).await.map(drop)
    }

    /// Drops partitions under a write lock, so that no row is written between the check and the drop.
    async fn drop_expired(
        &self,
        session: &mut Session,
        expired: Vec<String>,
        report: &mut PartitionReport,
    ) -> Result<(), Failure> {
        // A first check without the lock avoids blocking producers needlessly.
        report.kept = self.unfinished(session, &expired).await?;
        if !report.kept.is_empty() {
            return Ok(());
        }
        let locked = session.query(&format!("LOCK TABLES {} WRITE", self.table.name)).await;
        if !completed(locked.map(drop))? {
            report.postponed.push("drop".to_owned());
            return Ok(());
        }
        report.kept = self.unfinished(session, &expired).await?;
        if report.kept.is_empty() {
            let names: Vec<_> = expired.iter().map(|name| MySqlTable::quote(name)).collect();
            session
                .query(&format!("ALTER TABLE {} DROP PARTITION {}", self.table.name, names.join(", ")))
                .await?;
            report.dropped = expired;
        }
        session.query("UNLOCK TABLES").await?;
        Ok(())
    }

    /// The partitions that contain a row that is neither processed nor dead.
    async fn unfinished(&self, session: &mut Session, partitions: &[String]) -> Result<Vec<String>, Failure> {
        let mut kept = Vec::new();
        for name in partitions {
            let partition = Literal::raw(MySqlTable::quote(name));
            let sql = self.sql.partition_has_pending.bind(&[("partition", partition)]);
            if first(&session.rows(&sql).await?, "pending")? {
                kept.push(name.clone());
            }
        }
        Ok(kept)
    }

    async fn partitions(&self, session: &mut Session) -> Result<Partitions, Failure> {
        self.catalog.check_table(session).await?;
        let rows = session.rows(&self.list_sql()).await?;
        let mut existing = Partitions {
            now: first(&session.rows("SELECT UNIX_TIMESTAMP() AS now").await?, "now")?,
            ..Partitions::default()
        };
        for row in &rows {
            let column = |name| get::<Option<String>>(row, name);
            let by = (column("method")?.unwrap_or_default(), column("expression")?.unwrap_or_default());
            let expression = by.1.replace(['`', ' '], "").to_ascii_lowercase();
            // Both are seconds since 1970. velmie/outbox uses the second on MariaDB.
            let is_by_time = ["created_ts", "unix_timestamp(created_at)"].contains(&expression.as_str());
            if by.0 != "RANGE" || !is_by_time || column("subpartitions")?.is_some() {
                let text = format!(
                    "{} is not partitioned by `RANGE (created_ts)` without subpartitions; choose partitioning when the \
                     outbox is created, with `posthaste migrate --partition day` or `--partition month`",
                    self.table.name
                );
                return Err(Error::new(ErrorKind::InvalidInput, text).into());
            }
            let name = column("name")?.unwrap_or_default();
            match column("upper")?.unwrap_or_default().parse() {
                Ok(upper) => existing.bounded.push((name, upper)),
                Err(_is_maxvalue) => existing.last = name,
            }
        }
        if existing.last.is_empty() {
            let text = format!(
                "{} has no VALUES LESS THAN MAXVALUE partition to split new ones from; add one",
                self.table.name
            );
            return Err(Error::new(ErrorKind::InvalidInput, text).into());
        }
        Ok(existing)
    }

    fn error(&self, failure: Failure, drops: bool) -> Error {
        let more = if drops { ", DROP and LOCK TABLES" } else { "" };
        failure.into_error(OPERATION, &format!("SELECT, ALTER, CREATE, INSERT{more} on {}", self.table.name))
    }
}

/// Whether a change completed. `false` means a lock wait timeout.
fn completed(change: Result<(), Failure>) -> Result<bool, Failure> {
    match change {
        Ok(()) => Ok(true),
        Err(failure) if failure.code() == Some(1205) => Ok(false),
        Err(failure) => Err(failure),
    }
}
