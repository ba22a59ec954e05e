//! Partitions by time: made ahead, and dropped when all in them is over and old.

mod periodic;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use posthaste::{Error, ErrorKind};
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::session::{Params, Purpose, Session};
use crate::error::Failure;
use crate::options::Partition;
use crate::store::handle::{Inner, PostgresStore};
use crate::table::value::micros;
use posthaste::dialect::{literal, quote};

const OPERATION: &str = "maintaining partitions";
/// How long a change may wait for its lock, and so how long it may make others wait behind it.
const LOCK_TIMEOUT_MILLIS: u32 = 300;
/// The same for a lock that a change can do without.
const OPTIONAL_LOCK_TIMEOUT_MILLIS: u32 = 50;
/// How often a maintainer checks whether another one has finished its change.
const TURN_INTERVAL: Duration = Duration::from_millis(50);
/// The most rows that are moved out of the default partition at a time. Where a stretch of time has more, several partitions
/// share it.
const MAX_MOVED_ROWS: i64 = 100_000;

/// Settings for partition maintenance.
///
/// ```
/// use std::time::Duration;
/// use posthaste_postgres::{Partition, PartitionPlan};
///
/// let plan = PartitionPlan::new(Partition::Day).lookahead(Duration::from_secs(30 * 86_400));
/// assert_eq!(plan.retention, Some(Duration::from_secs(7 * 86_400)));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionPlan {
    /// The time range covered by each new partition.
    pub every: Partition,
    /// How far in advance to create partitions. Default: 30 days.
    pub lookahead: Duration,
    /// How long to keep a partition after its range ends. `None` keeps it forever. Default: 7 days.
    pub retention: Option<Duration>,
    /// Whether partitions that contain dead letters may be dropped. Default: `false`.
    pub include_dead: bool,
    /// Interval between runs of [`PostgresStore::keep_partitions`]. Default: 1 h.
    pub check_every: Duration,
}

impl PartitionPlan {
    /// Creates a default plan for daily or monthly partitions.
    pub fn new(every: Partition) -> Self {
        let day = Duration::from_hours(24);
        Self {
            every,
            lookahead: 30 * day,
            retention: Some(7 * day),
            include_dead: false,
            check_every: Duration::from_hours(1),
        }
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

    /// Sets whether partitions that contain dead letters may be dropped.
    pub fn include_dead(mut self, on: bool) -> Self {
        self.include_dead = on;
        self
    }

    /// Sets the interval between runs of [`PostgresStore::keep_partitions`].
    pub fn check_every(mut self, interval: Duration) -> Self {
        self.check_every = interval;
        self
    }
}

/// The result of one partition maintenance run. The next run retries postponed changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionReport {
    /// Partitions created.
    pub created: Vec<String>,
    /// Partitions dropped.
    pub dropped: Vec<String>,
    /// Expired partitions that were kept because they contain pending messages or dead letters.
    pub kept: Vec<String>,
    /// Partitions skipped because of a lock timeout or concurrent maintenance.
    pub postponed: Vec<String>,
}

/// What to do with a partition.
#[derive(Clone, Copy)]
enum Action {
    Create { lower: Uuid, upper: Uuid },
    Drop { include_dead: bool },
}

/// How one change went.
enum Change {
    Done,
    NotNeeded,
    Kept,
    Postponed,
}

impl PostgresStore {
    /// Creates future partitions and drops expired ones, each in its own transaction.
    ///
    /// A change waits at most 300 ms for its lock, so a long-running query postpones it instead of blocking producers.
    /// Concurrent runs wait for each other, up to the migration timeout. A partition is dropped only if all of its
    /// messages are processed (or dead, if the plan includes dead letters).
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the outbox is not partitioned, or a database error.
    ///
    /// # Cancel safety
    /// Each change is atomic.
    pub async fn maintain_partitions(&self, plan: &PartitionPlan) -> Result<PartitionReport, Error> {
        self.inner().await?.maintain_partitions(plan, &AtomicBool::new(false)).await
    }

    /// Returns the interval of the newest partition, or `None` if there is only the catch-all partition.
    ///
    /// # Errors
    /// See [`maintain_partitions`](Self::maintain_partitions).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn partitioned_by(&self) -> Result<Option<Partition>, Error> {
        let (found, _) = self.inner().await?.partitions().await?;
        Ok(found.iter().max_by_key(|found| found.upper).map(Stretch::holds))
    }
}

/// A stretch of time that has a partition, or is to have one.
struct Stretch {
    name: String,
    lower: Uuid,
    upper: Uuid,
}

impl Stretch {
    fn holds(&self) -> Partition {
        let day = micros(Duration::from_hours(24)) / 1_000;
        if millis(self.upper) - millis(self.lower) > day { Partition::Month } else { Partition::Day }
    }
}

impl Inner {
    /// Goes through all changes that are due, until it is told to stop.
    pub(crate) async fn maintain_partitions(
        &self,
        plan: &PartitionPlan,
        stopping: &AtomicBool,
    ) -> Result<PartitionReport, Error> {
        let mut report = PartitionReport::default();
        let (mut found, now) = self.partitions().await?;
        let oldest = plan.retention.map(|retention| now.saturating_sub(micros(retention) / 1_000));
        let is_old = |upper| oldest.is_some_and(|oldest| millis(upper) <= oldest);
        let wanted = self.wanted_partitions(plan).await?;
        // What came while nobody made partitions, however long ago.
        let (mut after, until) = (Uuid::nil(), wanted.first().map_or(Uuid::max(), |first| first.lower));
        while let Some(missed) = self.missed_partition(plan, after, until).await? {
            self.fill(&missed, &mut found, &mut report, stopping).await?;
            after = missed.upper;
        }
        for stretch in wanted.iter().filter(|stretch| !is_old(stretch.upper)) {
            self.fill(stretch, &mut found, &mut report, stopping).await?;
        }
        for Stretch { name, .. } in found.into_iter().filter(|found| is_old(found.upper)) {
            if stopping.load(Ordering::Relaxed) {
                return Ok(report);
            }
            match self.change(&name, Action::Drop { include_dead: plan.include_dead }, stopping).await? {
                Change::Done => report.dropped.push(name),
                Change::NotNeeded => {}
                Change::Kept => report.kept.push(name),
                Change::Postponed => report.postponed.push(name),
            }
        }
        Ok(report)
    }

    /// The partitions that there are besides the default one, and the server's time in milliseconds.
    async fn partitions(&self) -> Result<(Vec<Stretch>, i64), Error> {
        let table = self.table.qualified("");
        let params = [(&table as _, Type::TEXT)];
        let rows = self.inspect(&self.sql.partitions_found, &params).await?;
        let Some(first) = rows.first() else {
            let text = format!("{OPERATION}: {} is missing; run `posthaste migrate`", self.table);
            return Err(Error::new(ErrorKind::NotMigrated, text));
        };
        if !first.get::<_, bool>("partitioned") {
            let text = format!(
                "{} is not partitioned; partitioning must be chosen when the outbox is created",
                self.table
            );
            return Err(Error::new(ErrorKind::InvalidInput, text));
        }
        let found = rows.iter().filter_map(|row| {
            let (lower, upper) = bounds(row.get::<_, Option<&str>>("bounds")?)?;
            Some(Stretch { name: row.get("name"), lower, upper })
        });
        Ok((found.collect(), first.get("now")))
    }

    /// How far into the future partitions exist without a gap. `None`: the outbox is not partitioned.
    pub(crate) async fn partitions_ahead(&self) -> Result<Option<Duration>, Error> {
        let (found, now) = match self.partitions().await {
            Err(error) if error.kind() == ErrorKind::InvalidInput => return Ok(None),
            result => result?,
        };
        let mut end = now;
        while let Some(next) = found.iter().find(|it| (millis(it.lower)..millis(it.upper)).contains(&end)) {
            end = millis(next.upper);
        }
        Ok(Some(Duration::from_millis(end.abs_diff(now))))
    }

    async fn wanted_partitions(&self, plan: &PartitionPlan) -> Result<Vec<Stretch>, Error> {
        let (every, lookahead) = (word(plan.every), micros(plan.lookahead));
        let params = [(&every as _, Type::TEXT), (&lookahead as _, Type::INT8)];
        let rows = self.run(Purpose::Other, OPERATION, &self.sql.partitions_wanted, &params).await?;
        Ok(rows.iter().map(stretch).collect())
    }

    /// The first stretch between two ids of which the default partition holds rows.
    async fn missed_partition(
        &self,
        plan: &PartitionPlan,
        after: Uuid,
        until: Uuid,
    ) -> Result<Option<Stretch>, Error> {
        let every = word(plan.every);
        let params = [(&every as _, Type::TEXT), (&after as _, Type::UUID), (&until as _, Type::UUID)];
        let rows = self.inspect(&self.sql.partitions_missed, &params).await?;
        Ok(rows.first().map(stretch))
    }

    /// Makes the partitions that a stretch lacks.
    async fn fill(
        &self,
        stretch: &Stretch,
        found: &mut Vec<Stretch>,
        report: &mut PartitionReport,
        stopping: &AtomicBool,
    ) -> Result<(), Error> {
        while let Some((lower, room)) = gap(stretch, found) {
            if stopping.load(Ordering::Relaxed) {
                return Ok(());
            }
            let params =
                [(&lower as _, Type::UUID), (&room as _, Type::UUID), (&MAX_MOVED_ROWS as _, Type::INT8)];
            let full = self.inspect(&self.sql.partition_full, &params).await?;
            let upper = full.first().map_or(room, |row| row.get("id"));
            // One that does not begin with its stretch is also named after where it begins.
            let part = if lower == stretch.lower {
                String::new()
            } else {
                format!("_{:016x}", lower.as_u128() >> 64)
            };
            let name = self.table.derived(&format!("p{}{part}", stretch.name));
            match self.change(&name, Action::Create { lower, upper }, stopping).await? {
                Change::Done => {
                    report.created.push(name.clone());
                    found.push(Stretch { name, lower, upper });
                }
                // Another maintainer has made it: the next round sees what is there.
                Change::NotNeeded | Change::Kept => return Ok(()),
                Change::Postponed => {
                    report.postponed.push(name);
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The advisory lock by which maintainers take turns.
    fn maintenance_lock(&self) -> i64 {
        self.table.lock_key().wrapping_add(1)
    }

    /// Runs a query between other maintainers' changes, so that its table locks never postpone one.
    async fn inspect(&self, sql: &str, params: Params<'_>) -> Result<Vec<Row>, Error> {
        let lock = format!("SELECT pg_advisory_xact_lock_shared({})", self.maintenance_lock());
        let session = self.session(Purpose::Other, OPERATION).await?;
        let answers = session.run_all(&self.begin_write, &[(&lock, &[]), (sql, params)]).await;
        Ok(session
            .finish(answers)
            .map_err(|failure| self.error(OPERATION, failure))?
            .pop()
            .unwrap_or_default())
    }

    /// Makes one change as soon as no other maintainer is making one.
    async fn change(&self, name: &str, action: Action, stopping: &AtomicBool) -> Result<Change, Error> {
        let deadline = Instant::now() + self.options.migration_timeout;
        loop {
            if let Some(change) = self.try_change(name, action).await? {
                return Ok(change);
            }
            if stopping.load(Ordering::Relaxed) || Instant::now() >= deadline {
                return Ok(Change::Postponed);
            }
            tokio::time::sleep(TURN_INTERVAL).await;
        }
    }

    /// Makes one change in a transaction of its own. `None`: another maintainer holds the lock.
    async fn try_change(&self, name: &str, action: Action) -> Result<Option<Change>, Error> {
        let session = self.session(Purpose::Other, OPERATION).await?;
        let changing = async {
            let client = session.client();
            client.batch_execute(&self.begin_write.with_settings).await?;
            client.batch_execute(&format!("SET LOCAL lock_timeout = {LOCK_TIMEOUT_MILLIS}")).await?;
            let lock = format!("SELECT pg_try_advisory_xact_lock({})", self.maintenance_lock());
            let is_alone: bool = client.query_typed_one(&lock, &[]).await?.get(0);
            let changed = match action {
                _ if !is_alone => None,
                Action::Create { lower, upper } => Some(self.create(&session, name, lower, upper).await?),
                Action::Drop { include_dead } => Some(self.drop_old(&session, name, include_dead).await?),
            };
            client.batch_execute("COMMIT").await?;
            Ok::<_, Failure>(changed)
        };
        match session.within(changing).await {
            Ok(changed) => session.finish(Ok(changed)).map_err(|failure| self.error(OPERATION, failure)),
            Err(failure) if is_postponed(&failure) => Ok(Some(Change::Postponed)),
            Err(failure) => Err(self.error(OPERATION, failure)),
        }
    }

    /// Locks the parent table before a partition is attached. `ATTACH PARTITION` locks only the default partition: an
    /// INSERT that was already routed there would wait and then violate its new constraint, and a read would miss the
    /// moved rows. For a range that is not in use, the lock is skipped if long transactions are in the way.
    async fn lock_routing(&self, session: &Session, is_in_use: bool) -> Result<(), Failure> {
        let client = session.client();
        let lock = format!("LOCK TABLE ONLY {} IN ACCESS EXCLUSIVE MODE", self.table.qualified(""));
        if is_in_use {
            return Ok(client.batch_execute(&lock).await?);
        }
        let attempt = format!(
            "SAVEPOINT routing; SET LOCAL lock_timeout = {OPTIONAL_LOCK_TIMEOUT_MILLIS}; {lock}; \
             SET LOCAL lock_timeout = {LOCK_TIMEOUT_MILLIS}"
        );
        match client.batch_execute(&attempt).await.map_err(Failure::from) {
            Err(failure) if is_postponed(&failure) => Ok(client.batch_execute("ROLLBACK TO routing").await?),
            result => result,
        }
    }

    /// Creates a partition, moves its rows out of the default partition, and attaches it.
    async fn create(
        &self,
        session: &Session,
        name: &str,
        lower: Uuid,
        upper: Uuid,
    ) -> Result<Change, Failure> {
        let client = session.client();
        let (schema, outbox) = (quote(self.table.schema()), self.table.qualified(""));
        let partition = format!("{schema}.{}", quote(name));
        let exists = format!("SELECT to_regclass({}) IS NOT NULL", literal(&partition));
        if client.query_typed_one(&exists, &[]).await?.get(0) {
            return Ok(Change::NotNeeded);
        }
        let default = self.table.qualified("default");
        let bounds = format!("id >= '{lower}' AND id < '{upper}'");
        let is_in_use = format!(
            "SELECT to_timestamp({}) < now() + interval '1 hour' OR EXISTS (SELECT FROM {default} WHERE {bounds})",
            millis(lower) / 1_000
        );
        let is_in_use = client.query_typed_one(&is_in_use, &[]).await?.get(0);
        let make = format!(
            "CREATE TABLE {partition} (LIKE {outbox} INCLUDING DEFAULTS INCLUDING GENERATED INCLUDING CONSTRAINTS \
             INCLUDING INDEXES INCLUDING STORAGE){};",
            crate::schema::migrator::STORAGE
        );
        client.batch_execute(&make).await?;
        self.lock_routing(session, is_in_use).await?;
        let columns = "seq, id, event_type, aggregate_type, aggregate_id, payload, content_type, headers, \
                       idempotency_key, status, attempts, next_attempt_at, last_error, created_at, processed_at";
        let shift = format!(
            "LOCK TABLE {default} IN ACCESS EXCLUSIVE MODE; \
             WITH moved AS (DELETE FROM {default} WHERE {bounds} RETURNING {columns}) \
             INSERT INTO {partition} ({columns}) SELECT {columns} FROM moved"
        );
        client.batch_execute(&shift).await?;
        let attach = format!(
            "ALTER TABLE {partition} ADD CONSTRAINT posthaste_bounds CHECK ({bounds}); \
             ALTER TABLE {outbox} ATTACH PARTITION {partition} FOR VALUES FROM ('{lower}') TO ('{upper}'); \
             ALTER TABLE {partition} DROP CONSTRAINT posthaste_bounds"
        );
        client.batch_execute(&attach).await?;
        tracing::info!(partition = name, "partition created");
        Ok(Change::Done)
    }

    /// Drops a partition if everything in it is over. Query before the lock is taken, so that a partition that stays
    /// is not locked, and again under it.
    async fn drop_old(&self, session: &Session, name: &str, include_dead: bool) -> Result<Change, Failure> {
        let client = session.client();
        let partition = format!("{}.{}", quote(self.table.schema()), quote(name));
        let exists = format!("SELECT to_regclass({}) IS NOT NULL", literal(&partition));
        if !client.query_typed_one(&exists, &[]).await?.get::<_, bool>(0) {
            return Ok(Change::NotNeeded);
        }
        let dead = if include_dead {
            String::new()
        } else {
            format!(" OR EXISTS (SELECT FROM {partition} WHERE status = -1)")
        };
        let is_open = format!(
            "SELECT EXISTS (SELECT FROM {partition} WHERE status = 0 AND next_attempt_at IS NULL) \
             OR EXISTS (SELECT FROM {partition} WHERE status = 0 AND next_attempt_at IS NOT NULL){dead}"
        );
        if client.query_typed_one(&is_open, &[]).await?.get(0) {
            return Ok(Change::Kept);
        }
        let lock =
            format!("LOCK TABLE ONLY {}, {partition} IN ACCESS EXCLUSIVE MODE", self.table.qualified(""));
        client.batch_execute(&lock).await?;
        if client.query_typed_one(&is_open, &[]).await?.get(0) {
            return Ok(Change::Kept);
        }
        let drop = format!(
            "UPDATE {} SET revision = revision + 1 WHERE lane IN (SELECT lane FROM {partition} \
             WHERE status = -1 AND next_attempt_at IS NOT NULL AND aggregate_id <> ''); DROP TABLE {partition}",
            self.table.qualified("lane")
        );
        client.batch_execute(&drop).await?;
        tracing::info!(partition = name, "partition dropped");
        Ok(Change::Done)
    }
}

/// The first part of a stretch that no partition holds.
fn gap(stretch: &Stretch, found: &[Stretch]) -> Option<(Uuid, Uuid)> {
    let mut lower = stretch.lower;
    while let Some(found) = found.iter().find(|found| found.lower <= lower && lower < found.upper) {
        lower = found.upper;
    }
    let next = found.iter().map(|found| found.lower).filter(|next| *next > lower).min();
    let upper = next.map_or(stretch.upper, |next| next.min(stretch.upper));
    (lower < upper).then_some((lower, upper))
}

fn stretch(row: &Row) -> Stretch {
    Stretch { name: row.get("name"), lower: row.get("lower"), upper: row.get("upper") }
}

fn word(every: Partition) -> &'static str {
    match every {
        Partition::Day => "day",
        Partition::Month => "month",
    }
}

/// Whether somebody held a lock for too long, or the deadlock detector chose us.
fn is_postponed(failure: &Failure) -> bool {
    match failure {
        Failure::Driver(error) => {
            error.code().is_some_and(|code| ["55P03", "40P01", "57014"].contains(&code.code()))
        }
        Failure::TimedOut | Failure::Mapped(_) => false,
    }
}

/// The bounds in `FOR VALUES FROM ('…') TO ('…')`; none for the default partition.
fn bounds(text: &str) -> Option<(Uuid, Uuid)> {
    let bound = |before: &str| text.split_once(before)?.1.split('\'').next()?.parse().ok();
    Some((bound("FROM ('")?, bound("TO ('")?))
}

/// The milliseconds in an id of version 7.
fn millis(id: Uuid) -> i64 {
    i64::try_from(id.as_u128() >> 80).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_understood() {
        let text = "FOR VALUES FROM ('0193a000-0000-0000-0000-000000000000') TO ('0193a526-5c00-0000-0000-000000000000')";
        let (lower, upper) = bounds(text).unwrap();
        assert_eq!((millis(lower), millis(upper)), (0x0193_a000_0000, 0x0193_a526_5c00));
        assert_eq!(bounds("DEFAULT"), None);
    }

    #[test]
    fn what_no_partition_holds_is_found_part_by_part() {
        let id = Uuid::from_u128;
        let day = Stretch { name: "day".to_owned(), lower: id(10), upper: id(20) };
        let of = |bounds: &[(u128, u128)]| {
            let found = |(lower, upper): &(u128, u128)| Stretch {
                name: String::new(),
                lower: id(*lower),
                upper: id(*upper),
            };
            let gap = gap(&day, &bounds.iter().map(found).collect::<Vec<_>>());
            gap.map(|(lower, upper)| (lower.as_u128(), upper.as_u128()))
        };
        assert_eq!(of(&[]), Some((10, 20)));
        assert_eq!(of(&[(0, 10), (20, 30)]), Some((10, 20)));
        assert_eq!(of(&[(0, 12), (15, 17)]), Some((12, 15)));
        assert_eq!(of(&[(15, 17), (12, 15), (10, 12)]), Some((17, 20)));
        assert_eq!(of(&[(0, 15), (15, 40)]), None);
    }
}
