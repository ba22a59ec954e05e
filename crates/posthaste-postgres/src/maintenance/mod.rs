//! Periodic work on an outbox.
//!
//! [`Maintenance`] is the part that relays run, one at a time: the cleanup in `retention.rs`, followed by the checks in
//! `warnings.rs`. `partitions/` runs separately, because it needs the privileges of the table's owner.

pub(crate) mod partitions;
mod retention;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use posthaste::internal::maintenance::{Purger, Retention};
use posthaste::internal::retention::Deleted;
use posthaste::{Error, UpkeepReport, UpkeepRequest};
#[cfg(test)]
pub(crate) use retention::Sql;
pub(crate) use warnings::Warnings;

use self::retention::PostgresRetention;
use crate::table::Table;
use crate::wake::IdleFlag;

pub(crate) struct Maintenance {
    retention: PostgresRetention,
    purger: Purger,
    warnings: Arc<Warnings>,
}

impl Maintenance {
    pub(crate) fn new(table: Arc<Table>, idle_flag: Arc<IdleFlag>, warnings: Arc<Warnings>) -> Self {
        Self { retention: PostgresRetention::new(table, idle_flag), purger: Purger::default(), warnings }
    }

    /// Runs one bounded step of the cleanup, and logs any warnings after the last step.
    pub(crate) async fn run(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let report = self.purger.run(&self.retention, request).await?;
        if report.ours && !report.more {
            self.warnings.log().await?;
        }
        Ok(report)
    }

    pub(crate) async fn purge_processed(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.purger.purge_processed(&self.retention, older_than, limit).await
    }

    pub(crate) async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.retention.purge_inbox(older_than, limit).await
    }
}
