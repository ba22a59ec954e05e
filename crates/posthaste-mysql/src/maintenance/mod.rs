//! Deleting expired data, and managing partitions.
//!
//! `retention.rs` has the statements that delete expired rows. Relays run them through [`Maintenance::run`], one relay
//! at a time, and `cleanup.rs` runs them without a relay. `partitions/` creates and drops partitions. `cleanup.rs` and
//! `partitions/` exclude concurrent runs with `lock.rs`, and repeat with `periodic.rs`. `warnings.rs` checks server
//! settings.

mod cleanup;
mod lock;
mod partitions;
mod periodic;
mod retention;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use posthaste::internal::maintenance::{Purger, Retention};
use posthaste::internal::retention::Deleted;
use posthaste::{Error, UpkeepReport, UpkeepRequest};

pub use self::cleanup::{Cleanup, CleanupReport};
pub(crate) use self::partitions::ddl::Partitioner;
pub use self::partitions::plan::{PartitionPlan, PartitionReport};
pub(crate) use self::periodic::repeat_until;
use self::retention::Deleter;
pub(crate) use self::warnings::Warnings;
use crate::table::Table;

/// The retention cleanup of one outbox.
pub(crate) struct Maintenance {
    table: Arc<Table>,
    deleter: Deleter,
    purger: Purger,
    warnings: Arc<Warnings>,
}

impl Maintenance {
    pub(crate) fn new(table: &Arc<Table>, warnings: &Arc<Warnings>) -> Self {
        Self {
            table: table.clone(),
            deleter: Deleter::new(table),
            purger: Purger::default(),
            warnings: warnings.clone(),
        }
    }

    /// Runs one bounded step of a relay's retention cleanup.
    pub(crate) async fn run(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let report = self.purger.run(&self.deleter, request).await?;
        if report.ours && !report.more {
            self.warnings.log_multi_primary().await;
        }
        Ok(report)
    }

    pub(crate) async fn purge_processed(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.purger.purge_processed(&self.deleter, older_than, limit).await
    }

    pub(crate) async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.deleter.purge_inbox(older_than, limit).await
    }

    /// Runs one cleanup pass without a relay. Also returns the number of locked rows that it skipped.
    pub(crate) async fn clean_up(&self, settings: &Cleanup) -> Result<(CleanupReport, usize), Error> {
        cleanup::run(&self.table, &self.deleter, settings).await
    }
}
