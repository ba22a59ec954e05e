//! The retention cleanup of the PostgreSQL and MySQL stores. Each store supplies the statements.

use std::ops::AddAssign;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::admin::{Purge, PurgeReport, Purged};
use crate::error::Error;
use crate::store::{RelayId, UpkeepReport, UpkeepRequest};

/// The rows of each kind that one batch of a cleanup deletes, by default.
pub(crate) const BATCH_ROWS: usize = 1_000;
/// The pause between two batches while work remains.
pub(crate) const BATCH_DELAY: Duration = Duration::from_millis(50);

/// The result of deleting expired rows without waiting for locks.
#[derive(Debug, Clone, Copy, Default)]
pub struct Deleted {
    /// The rows deleted.
    pub rows: usize,
    /// The rows skipped because another transaction had locked them.
    pub locked: usize,
}

impl Deleted {
    /// The result of a statement that deleted `rows` of `expired` rows.
    pub fn out_of(expired: usize, rows: usize) -> Self {
        Self { rows, locked: expired.saturating_sub(rows) }
    }
}

impl AddAssign for Deleted {
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.locked += other.locked;
    }
}

/// Logs the expired rows that a retention cleanup had to skip, if there were any.
pub fn warn_about_locked_rows(messages: usize, idempotency_keys: usize, inbox_entries: usize) {
    if messages + idempotency_keys + inbox_entries > 0 {
        tracing::warn!(
            messages,
            idempotency_keys,
            inbox_entries,
            "retention skipped expired rows that another transaction has locked; the next run tries again"
        );
    }
}

/// The statements of a retention cleanup. Each deletes at most `limit` rows, and skips locked rows.
#[async_trait]
pub trait Retention: Sync {
    /// Acquires or renews the maintenance lease. Returns `false` if another relay holds it.
    async fn acquire_lease(&self, relay: RelayId, duration: Duration) -> Result<bool, Error>;

    /// Examines a bounded range of messages after the id `after`, and deletes the expired processed ones. Also returns
    /// the id after which to continue, or `None` at the end of the table.
    async fn purge_range(
        &self,
        after: Uuid,
        older_than: Duration,
        limit: usize,
    ) -> Result<(Deleted, Option<Uuid>), Error>;

    /// Deletes expired idempotency keys.
    async fn purge_keys(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error>;

    /// Deletes expired inbox entries.
    async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error>;

    /// Deletes the rows of relays that stopped long ago.
    async fn purge_relays(&self) -> Result<(), Error>;

    /// Logs the problems of the setup, after the last step of a cleanup.
    async fn log_warnings(&self) -> Result<(), Error>;
}

/// The retention cleanup of one outbox.
///
/// Each purge examines the start of the table, where the oldest rows are, and then continues where the last one stopped.
/// Rows that stay for a long time (pending, dead or processed late) therefore cannot hide the expired rows after them.
#[derive(Debug)]
pub struct Maintenance<R> {
    /// The store's statements.
    pub retention: R,
    cursor: Mutex<Uuid>,
}

impl<R: Retention> Maintenance<R> {
    /// Creates a cleanup that starts at the oldest row.
    pub fn new(retention: R) -> Self {
        Self { retention, cursor: Mutex::default() }
    }

    /// Runs one bounded step of the cleanup, unless another relay holds the maintenance lease.
    ///
    /// # Errors
    /// The first error of a statement.
    pub async fn run(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let store = &self.retention;
        if !store.acquire_lease(request.relay, request.lease).await? {
            return Ok(UpkeepReport::default());
        }
        let messages = match request.keep_processed {
            Some(age) => self.purge_processed(age, request.limit).await?,
            None => Deleted::default(),
        };
        let keys = match request.keep_keys {
            Some(age) => store.purge_keys(age, request.limit).await?,
            None => Deleted::default(),
        };
        let inbox = match request.keep_inbox {
            Some(age) => store.purge_inbox(age, request.limit).await?,
            None => Deleted::default(),
        };
        store.purge_relays().await?;
        let (purged, keys_purged, inbox_purged) = (messages.rows, keys.rows, inbox.rows);
        let more = request.limit > 0 && purged.max(keys_purged).max(inbox_purged) >= request.limit;
        if !more {
            warn_about_locked_rows(messages.locked, keys.locked, inbox.locked);
            store.log_warnings().await?;
        }
        Ok(UpkeepReport { ours: true, purged, keys_purged, inbox_purged, more })
    }

    /// Runs an operator's purge. `purge_dead` deletes up to the given number of expired dead letters.
    ///
    /// # Errors
    /// The first error of a statement.
    pub async fn purge<F>(
        &self,
        purge: &Purge,
        purge_dead: impl FnOnce(usize) -> F,
    ) -> Result<PurgeReport, Error>
    where
        F: Future<Output = Result<Deleted, Error>>,
    {
        let processed = self.purge_processed(purge.older_than, purge.limit).await?;
        let dead = purge_dead(if purge.include_dead { purge.limit - processed.rows } else { 0 }).await?;
        let purged = Purged { processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok(PurgeReport::new(purged, (processed.locked + dead.locked) as u64))
    }

    /// Deletes up to `limit` expired processed messages, examining the whole table if necessary.
    ///
    /// # Errors
    /// The first error of a statement.
    pub async fn purge_all_processed(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        let (mut deleted, mut next) = (Deleted::default(), Some(Uuid::nil()));
        while let Some(after) = next.filter(|_| deleted.rows < limit) {
            let range;
            (range, next) = self.retention.purge_range(after, older_than, limit - deleted.rows).await?;
            deleted += range;
        }
        Ok(deleted)
    }

    async fn purge_processed(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        let (mut purged, last) = self.retention.purge_range(Uuid::nil(), older_than, limit).await?;
        let Some(first_range_end) = last.filter(|_| purged.rows < limit) else { return Ok(purged) };
        let after = (*self.cursor()).max(first_range_end);
        let (more, last) = self.retention.purge_range(after, older_than, limit - purged.rows).await?;
        *self.cursor() = last.unwrap_or_default();
        purged += more;
        Ok(purged)
    }

    fn cursor(&self) -> MutexGuard<'_, Uuid> {
        self.cursor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
