//! The operator's interface to the store.

use async_trait::async_trait;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Admin, DeadSelection, Error, ListFilter, MessageDetails, MessageId, MessageInfo, Migration, Mode, Purge,
    PurgeReport, Purged, Stats,
};

use crate::schema::ALL;
use crate::store::handle::MySqlStore;

#[async_trait]
impl Admin for MySqlStore {
    /// Also adds the missing columns and indexes to a velmie/outbox table, and creates the first partitions of a
    /// partitioned one. If it is interrupted, run it again.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        let applied = self.0.schema.migrate(&ALL).await?;
        if !applied.is_empty() {
            self.0.partitioner.create_first().await?;
        }
        if let Err(error) = self.0.relay_health.add().await {
            tracing::warn!(%error, "relay-health was not added; relays work without it");
        }
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.0.schema.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<posthaste::Addition>, Error> {
        self.0.additions.list().await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        self.0.additions.apply(name).await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.0.schema.migrations()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        self.0.statistics.stats(cap).await
    }

    /// Lists in id order. An id begins with its creation time.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        self.0.inspector.show(id).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.0.dead_letters.redrive(selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.0.dead_letters.discard(selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let processed = self.0.maintenance.purge_processed(purge.older_than, purge.limit).await?;
        let left = if purge.include_dead { purge.limit - processed.rows } else { 0 };
        let dead = self.0.dead_letters.purge(purge.older_than, left).await?;
        let purged = Purged { processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok(PurgeReport::new(purged, (processed.locked + dead.locked) as u64))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        self.0.searcher.scan(request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.0.repairer.repair(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.0.statistics.count_enqueued(mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.0.repairer.end_backoff(&self.0.leaser).await
    }

    async fn relay_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.0.leaser.relay_reports().await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<posthaste::Count>, Error> {
        self.0.statistics.count_processed(cap).await.map(Some)
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        self.0.destinations.set_paused(destination, paused).await
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.0.warnings.all().await
    }
}
