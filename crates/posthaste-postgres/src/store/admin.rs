//! The operator's interface.

use async_trait::async_trait;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Addition, Admin, Count, DeadSelection, Error, ListFilter, MessageDetails, MessageId, MessageInfo,
    Migration, Mode, Purge, PurgeReport, Purged, Stats, StoredReport,
};

use super::handle::PostgresStore;
use crate::maintenance::partitions::PartitionPlan;
use crate::schema::scripts::{self, ALL_VERSIONS};

#[async_trait]
impl Admin for PostgresStore {
    /// Also creates the first partitions of a new partitioned outbox.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        let jobs = self.jobs().await?;
        let applied = jobs.schema.migrate(&ALL_VERSIONS).await?;
        if let Some(every) = self.options().partition.filter(|_| !applied.is_empty()) {
            self.maintain_partitions(&PartitionPlan::new(every).retention(None)).await?;
        }
        jobs.additions.apply_defaults().await?;
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.jobs().await?.schema.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<Addition>, Error> {
        self.jobs().await?.additions.list().await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        self.jobs().await?.additions.apply(name).await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        scripts::migrations(&self.offline_name(), self.options())
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        self.jobs().await?.statistics.stats(cap).await
    }

    /// Lists in order of enqueueing. A list of processed messages or of all states is in order of id, which starts with
    /// the creation time.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        self.jobs().await?.inspector.show(id).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.jobs().await?.dead_letters.redrive(selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.jobs().await?.dead_letters.discard(selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let jobs = self.jobs().await?;
        let processed = jobs.maintenance.purge_processed(purge.older_than, purge.limit).await?;
        let remaining = if purge.include_dead { purge.limit - processed.rows } else { 0 };
        let dead = jobs.dead_letters.purge(purge.older_than, remaining).await?;
        let purged = Purged { processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok(PurgeReport::new(purged, (processed.locked + dead.locked) as u64))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        self.jobs().await?.searcher.scan(request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.jobs().await?.repairer.repair(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.jobs().await?.statistics.count_enqueued(mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.jobs().await?.repairer.end_backoff().await
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        self.jobs().await?.leaser.relay_reports().await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        self.jobs().await?.statistics.count_processed(cap).await
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        self.jobs().await?.destinations.set_paused(destination, paused).await
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.jobs().await?.warnings.all().await
    }
}
