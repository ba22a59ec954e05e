//! The retention cleanup of the PostgreSQL and MySQL stores. Each store supplies the statements.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::error::Error;
use crate::internal::retention::{Deleted, warn_about_locked_rows};
use crate::store::{RelayId, UpkeepReport, UpkeepRequest};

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
}

/// The progress of the retention cleanup through one outbox.
///
/// Each purge examines the start of the table, where the oldest rows are, and then continues where the last one stopped.
/// Rows that stay for a long time (pending, dead or processed late) therefore cannot hide the expired rows after them.
#[derive(Debug, Default)]
pub struct Purger {
    cursor: Mutex<Uuid>,
}

impl Purger {
    /// Runs one bounded step of the cleanup, unless another relay holds the maintenance lease.
    ///
    /// # Errors
    /// The first error of a statement.
    pub async fn run(&self, store: &dyn Retention, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        if !store.acquire_lease(request.relay, request.lease).await? {
            return Ok(UpkeepReport::default());
        }
        let messages = match request.keep_processed {
            Some(age) => self.purge_processed(store, age, request.limit).await?,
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
        }
        Ok(UpkeepReport { ours: true, purged, keys_purged, inbox_purged, more })
    }

    /// Deletes up to `limit` messages that were processed more than `older_than` ago.
    ///
    /// # Errors
    /// The first error of a statement.
    pub async fn purge_processed(
        &self,
        store: &dyn Retention,
        older_than: Duration,
        limit: usize,
    ) -> Result<Deleted, Error> {
        let (mut purged, last) = store.purge_range(Uuid::nil(), older_than, limit).await?;
        let Some(first_range_end) = last.filter(|_| purged.rows < limit) else { return Ok(purged) };
        let after = (*self.cursor()).max(first_range_end);
        let (more, last) = store.purge_range(after, older_than, limit - purged.rows).await?;
        *self.cursor() = last.unwrap_or_default();
        purged += more;
        Ok(purged)
    }

    fn cursor(&self) -> MutexGuard<'_, Uuid> {
        self.cursor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
