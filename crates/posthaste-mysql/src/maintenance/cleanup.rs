//! Cleaning up an outbox by itself, without a relay: by a role that may read and delete, and nothing else.

use std::time::Duration;

use posthaste::dialect::{Deleted, warn_about_locked_rows};
use posthaste::{Error, ErrorKind};
use tokio::time::Instant;
use uuid::Uuid;

use crate::maintenance::partitions::ddl::{check_lock_name, release_lock, take_lock};
use crate::maintenance::retention::{DEAD, PROCESSED, SettledRange};
use crate::store::handle::{Inner, MySqlStore};

/// How many messages a pass deletes at most, if nothing is said.
const DEFAULT_LIMIT: usize = 10_000;
/// How long a pass may take.
const MAX_DURATION: Duration = Duration::from_hours(1);
const OPERATION: &str = "cleaning up";
/// How many rows are looked at in one step.
const SCAN_LIMIT: usize = 2_000;

/// Settings for retention cleanup.
///
/// ```
/// use std::time::Duration;
/// use posthaste_mysql::Cleanup;
///
/// let cleanup = Cleanup::new(Duration::from_hours(168)).include_dead(true);
/// assert_eq!(cleanup.limit, 10_000);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cleanup {
    /// How long to keep messages after they are processed or dead-lettered. Must be greater than zero.
    pub retention: Duration,
    /// Maximum number of messages to delete per pass. Zero selects the default of 10,000.
    pub limit: usize,
    /// Whether to delete dead letters too. Default: `false`.
    pub include_dead: bool,
    /// The name of the advisory lock that prevents concurrent runs, 1 to 64 characters. Default:
    /// `outbox:cleanup:<table>`.
    pub lock_name: Option<String>,
}

impl Cleanup {
    /// Creates default settings for a retention period.
    pub fn new(retention: Duration) -> Self {
        Self { retention, limit: DEFAULT_LIMIT, include_dead: false, lock_name: None }
    }

    /// Sets the maximum number of messages to delete per pass. Zero selects 10,000.
    pub fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }

    /// Sets whether to delete dead letters too.
    pub fn include_dead(mut self, on: bool) -> Self {
        self.include_dead = on;
        self
    }

    /// Sets the name of the advisory lock that prevents concurrent runs.
    pub fn lock_name(mut self, name: impl Into<String>) -> Self {
        self.lock_name = Some(name.into());
        self
    }
}

/// The result of one cleanup pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CleanupReport {
    /// Whether this call acquired the advisory lock. If not, it changed nothing.
    pub ours: bool,
    /// Processed messages deleted.
    pub processed: u64,
    /// Dead messages deleted.
    pub dead: u64,
}

impl MySqlStore {
    /// Runs one pass that deletes expired processed messages, and optionally dead letters, oldest first. It never
    /// deletes pending messages or dead letters that park a key. Only one instance runs at a time. Locked rows are
    /// skipped, with a warning in the log.
    ///
    /// Requires SELECT and DELETE on the outbox.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the retention is zero or the lock name is not 1 to 64 characters long, or a
    /// database error.
    ///
    /// # Cancel safety
    /// Completed deletions are not rolled back.
    pub async fn clean_up(&self, cleanup: &Cleanup) -> Result<CleanupReport, Error> {
        let (report, locked) = self.clean_up_counting_locked(cleanup).await?;
        warn_about_locked_rows(locked, 0, 0);
        Ok(report)
    }

    /// Like [`clean_up`](Self::clean_up), but returns the number of locked messages instead of logging it.
    #[doc(hidden)]
    pub async fn clean_up_counting_locked(&self, cleanup: &Cleanup) -> Result<(CleanupReport, usize), Error> {
        if cleanup.retention.is_zero() {
            return Err(Error::new(ErrorKind::InvalidInput, "the retention must be greater than zero"));
        }
        let name = cleanup.lock_name.clone();
        let name = name.unwrap_or_else(|| self.0.table.lock_name("outbox:cleanup:"));
        check_lock_name(&name)?;
        // The lock ends with this connection.
        let session = self.0.connections.dedicated(MAX_DURATION, self.0.options.statement_timeout).await;
        let mut session = session.map_err(|failure| self.0.cleanup_error(failure))?;
        let ours = take_lock(&mut session, &name).await.map_err(|failure| self.0.cleanup_error(failure))?;
        let (mut processed, mut dead) = (Deleted::default(), Deleted::default());
        if ours {
            let limit = if cleanup.limit == 0 { DEFAULT_LIMIT } else { cleanup.limit };
            processed = self.0.sweep(PROCESSED, cleanup.retention, limit).await?;
            if cleanup.include_dead {
                dead = self.0.sweep(DEAD, cleanup.retention, limit - processed.rows).await?;
            }
        }
        release_lock(session, &name).await;
        let report = CleanupReport { ours, processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok((report, processed.locked + dead.locked))
    }

    /// Runs a pass now and then periodically until `stop` completes. Later failures are logged and retried.
    ///
    /// # Errors
    /// The errors of [`clean_up`](Self::clean_up), in the first pass only.
    ///
    /// # Cancel safety
    /// Completed deletions are not rolled back.
    pub async fn clean_up_until(
        &self,
        cleanup: &Cleanup,
        every: Duration,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        let mut stop = std::pin::pin!(stop);
        let mut report = self.clean_up(cleanup).await?;
        loop {
            tracing::debug!(?report, "cleaned up");
            let next = Instant::now() + every;
            tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                () = tokio::time::sleep_until(next) => {}
            }
            report = self.clean_up(cleanup).await.unwrap_or_else(|error| {
                tracing::warn!(error = &error as &dyn std::error::Error, "retention cleanup failed");
                CleanupReport::default()
            });
        }
    }
}

impl Inner {
    /// Deletes at most so many old rows of a status, walking them in the order of their ids.
    async fn sweep(&self, status: i8, retention: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let (mut deleted, mut after) = (Deleted::default(), Uuid::nil());
        while deleted.rows < max_rows {
            let SettledRange { expired, last } = self.select(status, after, retention, SCAN_LIMIT).await?;
            let deletable = expired.into_iter().filter(|(_, parked)| status == PROCESSED || !parked);
            let ids: Vec<_> = deletable.map(|(id, _)| id).collect();
            deleted += self.delete_settled(status, &ids, retention, max_rows - deleted.rows).await?;
            let Some(last) = last else { break };
            after = last;
        }
        Ok(deleted)
    }

    fn cleanup_error(&self, failure: crate::error::Failure) -> Error {
        failure.into_error(OPERATION, &format!("SELECT and DELETE on {}", self.table))
    }
}
