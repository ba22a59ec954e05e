//! Partitions by time: made ahead, and dropped when all in them is over and old.

use std::collections::BTreeSet;
use std::time::Duration;

use posthaste::{Error, ErrorKind, Migration};
use tokio::time::Instant;

use crate::connection::session::{Session, first, get};
use crate::error::Failure;
use crate::options::Partition;
use crate::store::handle::{Inner, MySqlStore};
use crate::table::value::{Literal, date, days, limit, text};
use posthaste::dialect::MySqlTable;

const OPERATION: &str = "maintaining partitions";
/// How long a change may wait for its lock, and so how long it may make others wait behind it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long all changes together may take.
const MAX_DURATION: Duration = Duration::from_hours(1);
const DAY: i64 = 86_400;
/// A split copies the last partition and blocks producers meanwhile. These limits keep that to a fraction of a second.
const MAX_COPIED_ROWS: usize = 10_000;
const MAX_COPIED_BYTES: u64 = 16 << 20;

/// Settings for partition maintenance.
///
/// ```
/// use std::time::Duration;
/// use posthaste_mysql::{Partition, PartitionPlan};
///
/// let plan = PartitionPlan::new(Partition::Day).retention(Some(Duration::from_hours(168)));
/// assert_eq!(plan.lookahead, Duration::from_hours(30 * 24));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionPlan {
    /// The time range covered by each new partition.
    pub every: Partition,
    /// How far in advance to create partitions. Default: 30 days for daily partitions, 90 for monthly.
    pub lookahead: Duration,
    /// How long to keep a partition after its range ends. Default: `None`, which keeps it forever.
    pub retention: Option<Duration>,
    /// The name of the advisory lock that prevents concurrent runs, 1 to 64 characters. Default:
    /// `outbox:partitions:<table>`.
    pub lock_name: Option<String>,
    /// Whether to split the last partition even if it holds more than 10,000 rows or 16 MiB of payloads. Producers wait
    /// while its rows are copied. Default: `false`, which postpones the split.
    pub allow_blocking: bool,
}

impl PartitionPlan {
    /// Creates a default plan for daily or monthly partitions.
    pub fn new(every: Partition) -> Self {
        let ahead = match every {
            Partition::Day => 30,
            Partition::Month => 90,
        };
        let lookahead = Duration::from_hours(ahead * 24);
        Self { every, lookahead, retention: None, lock_name: None, allow_blocking: false }
    }

    /// Sets how far in advance to create partitions.
    pub fn lookahead(mut self, lookahead: Duration) -> Self {
        self.lookahead = lookahead;
        self
    }

    /// Sets how long to keep a partition after its range ends. `None` keeps it forever.
    pub fn retention(mut self, retention: Option<Duration>) -> Self {
        self.retention = retention;
        self
    }

    /// Sets the name of the advisory lock that prevents concurrent runs.
    pub fn lock_name(mut self, name: impl Into<String>) -> Self {
        self.lock_name = Some(name.into());
        self
    }

    /// Sets whether to split the last partition however long that blocks producers.
    pub fn allow_blocking(mut self, allow: bool) -> Self {
        self.allow_blocking = allow;
        self
    }
}

/// The result of one partition maintenance run. The next run retries postponed changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionReport {
    /// Whether this call acquired the advisory lock. If not, it changed nothing.
    pub ours: bool,
    /// Partitions created.
    pub created: Vec<String>,
    /// Partitions dropped.
    pub dropped: Vec<String>,
    /// Expired partitions that contain unfinished messages. If there are any, no partition is dropped.
    pub kept: Vec<String>,
    /// Changes postponed because of a lock timeout, `create` or `drop`, or [`BLOCKING_SPLIT`](Self::BLOCKING_SPLIT).
    pub postponed: Vec<String>,
}

impl PartitionReport {
    /// The entry in [`postponed`](Self::postponed) for a split that needs [`PartitionPlan::allow_blocking`].
    pub const BLOCKING_SPLIT: &'static str = "split";
}

impl MySqlStore {
    /// Creates future partitions by splitting the last one, and drops expired ones if a retention is set. Only one
    /// instance runs at a time.
    ///
    /// If any expired partition contains a pending message, none is dropped. The check and the drop run under one write
    /// lock, so no message can be inserted between them. A change waits at most one second for its lock. A split that
    /// would copy many rows is postponed; see [`PartitionPlan::allow_blocking`].
    ///
    /// Requires SELECT, ALTER, CREATE and INSERT on the outbox. Retention also requires DROP and LOCK TABLES.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if a setting is invalid or the outbox is not partitioned by `RANGE (created_ts)`
    /// with a `MAXVALUE` partition, or a database error.
    ///
    /// # Cancel safety
    /// Each change is atomic.
    pub async fn maintain_partitions(&self, plan: &PartitionPlan) -> Result<PartitionReport, Error> {
        self.0.maintain_partitions(plan).await
    }

    /// Runs a pass now and then periodically until `stop` completes. Later failures are logged and retried.
    ///
    /// # Errors
    /// The errors of [`maintain_partitions`](Self::maintain_partitions), in the first pass only.
    ///
    /// # Cancel safety
    /// Each change is atomic.
    pub async fn maintain_partitions_until(
        &self,
        plan: &PartitionPlan,
        every: Duration,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let mut stop = std::pin::pin!(stop);
        let mut report = self.maintain_partitions(plan).await?;
        loop {
            tracing::debug!(?report, "partition maintenance finished");
            let next = Instant::now() + every;
            tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                () = tokio::time::sleep_until(next) => {}
            }
            report = self.maintain_partitions(plan).await.unwrap_or_else(|error| {
                tracing::warn!(error = &error as &dyn std::error::Error, "partition maintenance failed");
                PartitionReport::default()
            });
        }
    }

    /// Returns the interval of the newest partition, or `None` if there is only the catch-all partition.
    ///
    /// # Errors
    /// See [`maintain_partitions`](Self::maintain_partitions).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn partitioned_by(&self) -> Result<Option<Partition>, Error> {
        let session = self.0.connections.dedicated(MAX_DURATION, LOCK_TIMEOUT).await;
        let mut session = session.map_err(|failure| self.0.partition_error(failure, false))?;
        let found = self.0.partitions(&mut session).await;
        let found = found.map_err(|failure| self.0.partition_error(failure, false))?;
        Ok(found.every())
    }

    /// Gives an outbox that was made partitioned its first partitions.
    pub(crate) async fn make_first_partitions(&self, applied: &[Migration]) -> Result<(), Error> {
        if let Some(every) = self.0.options.partition.filter(|_| !applied.is_empty()) {
            // The usual name is shared by outboxes of this name in all databases of the server.
            let name = self.0.table.hash_in(&self.0.database);
            let plan = PartitionPlan::new(every).lock_name(format!("posthaste:first:{name:08x}"));
            self.maintain_partitions(&plan).await?;
        }
        Ok(())
    }
}

/// The partitions that there are.
#[derive(Debug, Default, PartialEq, Eq)]
struct Partitions {
    /// Names and ends, in seconds since 1970, in order.
    bounded: Vec<(String, i64)>,
    /// The one that takes what is later.
    last: String,
    now: i64,
}

impl Partitions {
    fn every(&self) -> Option<Partition> {
        let (_, upper) = self.bounded.last()?;
        let lower = self.bounded.len().checked_sub(2).map(|index| self.bounded[index].1);
        let is_day = match lower {
            Some(lower) => upper - lower <= DAY,
            None => date(upper / DAY).2 != 1,
        };
        Some(if is_day { Partition::Day } else { Partition::Month })
    }

    /// The partitions that are missing for a plan: names and ends.
    fn missing(&self, plan: &PartitionPlan) -> Vec<(String, i64)> {
        let ahead = i64::try_from(plan.lookahead.as_secs()).unwrap_or(i64::MAX / 4).min(100 * 366 * DAY);
        let last_end = self.bounded.last().map_or(i64::MIN, |(_, upper)| *upper);
        let names: BTreeSet<_> = self.bounded.iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
        let mut missing = Vec::new();
        let mut start = start_of(self.now, plan.every);
        loop {
            let end = end_of(start, plan.every);
            let name = name_of(start, plan.every);
            if end > last_end && !names.contains(&name) {
                missing.push((name, end));
            }
            if end >= self.now + ahead {
                return missing;
            }
            start = end;
        }
    }

    /// The partitions that ended before the retention.
    fn expired(&self, plan: &PartitionPlan) -> Vec<String> {
        let Some(retention) = plan.retention else { return Vec::new() };
        let oldest = self.now.saturating_sub(i64::try_from(retention.as_secs()).unwrap_or(i64::MAX));
        let expired = self.bounded.iter().take_while(|(_, upper)| *upper <= oldest);
        expired.map(|(name, _)| name.clone()).collect()
    }
}

fn start_of(at: i64, every: Partition) -> i64 {
    let day = at.div_euclid(DAY);
    match every {
        Partition::Day => day * DAY,
        Partition::Month => {
            let (year, month, _) = date(day);
            days(year, month, 1) * DAY
        }
    }
}

fn end_of(start: i64, every: Partition) -> i64 {
    match every {
        Partition::Day => start + DAY,
        Partition::Month => {
            let (year, month, _) = date(start.div_euclid(DAY));
            let (year, month) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
            days(year, month, 1) * DAY
        }
    }
}

fn name_of(start: i64, every: Partition) -> String {
    let (year, month, day) = date(start.div_euclid(DAY));
    match every {
        Partition::Day => format!("p{year:04}{month:02}{day:02}"),
        Partition::Month => format!("p{year:04}{month:02}"),
    }
}

impl Inner {
    async fn maintain_partitions(&self, plan: &PartitionPlan) -> Result<PartitionReport, Error> {
        let name = plan.lock_name.clone().unwrap_or_else(|| self.table.lock_name("outbox:partitions:"));
        check_lock_name(&name)?;
        if plan.retention.is_some_and(|retention| retention.is_zero()) {
            return Err(Error::new(
                ErrorKind::InvalidInput,
                "retention is zero; leave it out to keep all partitions",
            ));
        }
        // The connection is closed in the end, and all locks with it.
        let session = self.connections.dedicated(MAX_DURATION, LOCK_TIMEOUT).await;
        let drops = plan.retention.is_some();
        let mut session = session.map_err(|failure| self.partition_error(failure, drops))?;
        let maintained = self.maintain_in(&mut session, plan, &name).await;
        release_lock(session, &name).await;
        maintained.map_err(|failure| self.partition_error(failure, drops))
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
        let found = self.partitions(session).await?;
        let missing = found.missing(plan);
        if !missing.is_empty() && !plan.allow_blocking && self.is_large(session, &found.last).await? {
            tracing::warn!(
                partition = found.last,
                "no partitions were created: splitting the last one would block producers while its rows are copied"
            );
            report.postponed.push(PartitionReport::BLOCKING_SPLIT.to_owned());
        } else if !missing.is_empty() {
            let split = self.split(session, &found, &missing).await;
            if completed(split)? {
                report.created = missing.into_iter().map(|(name, _)| name).collect();
            } else {
                report.postponed.push("create".to_owned());
            }
        }
        let expired = found.expired(plan);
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

    /// Splits the last partition, which holds nothing as long as this is done in time.
    async fn split(
        &self,
        session: &mut Session,
        found: &Partitions,
        missing: &[(String, i64)],
    ) -> Result<(), Failure> {
        let last = MySqlTable::quote(&found.last);
        let parts = missing
            .iter()
            .map(|(name, end)| format!("PARTITION {} VALUES LESS THAN ({end})", MySqlTable::quote(name)));
        let parts: Vec<_> = parts.chain([format!("PARTITION {last} VALUES LESS THAN MAXVALUE")]).collect();
        let split =
            format!("ALTER TABLE {} REORGANIZE PARTITION {last} INTO ({})", self.table, parts.join(", "));
        session.query(&split).await.map(|_answers| ())
    }

    /// Drops partitions behind a fence: nobody writes into the table between the look and the drop.
    async fn drop_expired(
        &self,
        session: &mut Session,
        expired: Vec<String>,
        report: &mut PartitionReport,
    ) -> Result<(), Failure> {
        // A look beforehand, so that producers are not made to wait for nothing.
        report.kept = self.unfinished(session, &expired).await?;
        if !report.kept.is_empty() {
            return Ok(());
        }
        let locked = session.query(&format!("LOCK TABLES {} WRITE", self.table)).await;
        if !completed(locked.map(|_answers| ()))? {
            report.postponed.push("drop".to_owned());
            return Ok(());
        }
        report.kept = self.unfinished(session, &expired).await?;
        if report.kept.is_empty() {
            let names: Vec<_> = expired.iter().map(|name| MySqlTable::quote(name)).collect();
            session.query(&format!("ALTER TABLE {} DROP PARTITION {}", self.table, names.join(", "))).await?;
            report.dropped = expired;
        }
        session.query("UNLOCK TABLES").await?;
        Ok(())
    }

    /// Those of the partitions that hold something that is neither processed nor dead.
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
        self.check_table(session).await?;
        let name = self.table_name();
        let rows = session.rows(&self.sql.list_partitions.bind(&name)).await?;
        let mut found = Partitions {
            now: first(&session.rows("SELECT UNIX_TIMESTAMP() AS now").await?, "now")?,
            ..Partitions::default()
        };
        for row in &rows {
            let column = |name| get::<Option<String>>(row, name);
            let by = (column("method")?.unwrap_or_default(), column("expression")?.unwrap_or_default());
            let expression = by.1.replace(['`', ' '], "").to_ascii_lowercase();
            // Both are seconds since 1970; the second is what MariaDB takes for an outbox of velmie's.
            let is_by_time = ["created_ts", "unix_timestamp(created_at)"].contains(&expression.as_str());
            if by.0 != "RANGE" || !is_by_time || column("subpartitions")?.is_some() {
                let text = format!(
                    "{} is not partitioned by `RANGE (created_ts)` without subpartitions; choose partitioning when the \
                     outbox is created, with `posthaste migrate --partition day` or `--partition month`",
                    self.table
                );
                return Err(Error::new(ErrorKind::InvalidInput, text).into());
            }
            let name = column("name")?.unwrap_or_default();
            match column("upper")?.unwrap_or_default().parse() {
                Ok(upper) => found.bounded.push((name, upper)),
                Err(_is_maxvalue) => found.last = name,
            }
        }
        if found.last.is_empty() {
            let text = format!(
                "{} has no VALUES LESS THAN MAXVALUE partition to split new ones from; add one",
                self.table
            );
            return Err(Error::new(ErrorKind::InvalidInput, text).into());
        }
        Ok(found)
    }

    /// How far into the future the bounded partitions reach.
    pub(crate) async fn partitions_ahead(&self, session: &mut Session) -> Result<Duration, Failure> {
        let Partitions { bounded, now, .. } = self.partitions(session).await?;
        let end = bounded.last().map_or(now, |(_, upper)| now.max(*upper));
        Ok(Duration::from_secs(end.abs_diff(now)))
    }

    fn partition_error(&self, failure: Failure, drops: bool) -> Error {
        let more = if drops { ", DROP and LOCK TABLES" } else { "" };
        failure.into_error(OPERATION, &format!("SELECT, ALTER, CREATE, INSERT{more} on {}", self.table))
    }
}

/// Checks the name of a lock.
pub(crate) fn check_lock_name(name: &str) -> Result<(), Error> {
    if (1..=64).contains(&name.chars().count()) {
        return Ok(());
    }
    let text = format!("the lock name has {} characters; it must have 1 to 64", name.chars().count());
    Err(Error::new(ErrorKind::InvalidInput, text))
}

/// Takes a lock that ends with the connection, unless somebody has it.
pub(crate) async fn take_lock(session: &mut Session, name: &str) -> Result<bool, Failure> {
    let lock = format!("SELECT GET_LOCK({}, 0) AS locked", text(name).as_sql());
    Ok(first::<Option<i64>>(&session.rows(&lock).await?, "locked")? == Some(1))
}

/// Releases the lock and closes the session. Closing alone releases it a moment later, when the next call may have found it taken.
pub(crate) async fn release_lock(mut session: Session, name: &str) {
    let release = format!("DO RELEASE_LOCK({})", text(name).as_sql());
    // If this fails, the lock ends with the connection.
    let _ = tokio::time::timeout(Duration::from_secs(5), session.query(&release)).await;
}

/// Whether a change was done; `false`: somebody held the table for too long.
fn completed(change: Result<(), Failure>) -> Result<bool, Failure> {
    match change {
        Ok(()) => Ok(true),
        Err(failure) if failure.code() == Some(1205) => Ok(false),
        Err(failure) => Err(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2024-02-28 13:00.
    const NOW: i64 = 1_709_125_200;

    fn found(bounded: &[(&str, i64)]) -> Partitions {
        let bounded = bounded.iter().map(|(name, upper)| ((*name).to_owned(), *upper)).collect();
        Partitions { bounded, last: "pmax".into(), now: NOW }
    }

    #[test]
    fn daily_partitions_cover_the_lookahead() {
        let plan = PartitionPlan::new(Partition::Day).lookahead(Duration::from_hours(48));
        let missing = found(&[]).missing(&plan);
        let expected =
            [("p20240228", 1_709_164_800), ("p20240229", 1_709_251_200), ("p20240301", 1_709_337_600)];
        assert_eq!(missing, expected.map(|(name, end)| (name.to_owned(), end)));
        let some = found(&[("p20240227", 1_709_078_400), ("p20240229", 1_709_251_200)]);
        assert_eq!(
            some.missing(&plan),
            [("p20240301".to_owned(), 1_709_337_600)],
            "nothing is split but the last"
        );
        assert_eq!(some.every(), Some(Partition::Month), "two days long");
    }

    #[test]
    fn monthly_partitions_follow_the_calendar() {
        let plan = PartitionPlan::new(Partition::Month).lookahead(Duration::from_hours(320 * 24));
        let names: Vec<_> = found(&[]).missing(&plan).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names.first().map(String::as_str), Some("p202402"));
        assert_eq!(names.last().map(String::as_str), Some("p202501"));
        assert_eq!(names.len(), 12);
    }

    #[test]
    fn partitions_expire_after_the_retention() {
        let plan = PartitionPlan::new(Partition::Day).retention(Some(Duration::from_hours(24)));
        let all = found(&[("a", NOW - 2 * DAY), ("b", NOW - DAY), ("c", NOW - DAY + 1)]);
        assert_eq!(all.expired(&plan), ["a", "b"]);
        assert_eq!(all.expired(&plan.retention(None)), Vec::<String>::new());
        assert!(check_lock_name("").is_err() && check_lock_name(&"x".repeat(65)).is_err());
        assert!(check_lock_name(&"ü".repeat(64)).is_ok());
    }
}
