//! The operator's interface, and the health checks.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::dialect::checks;
use posthaste::fan_out::{FanOutSupport, add_relay_health};
use posthaste::internal::backend::{self, Backend};
use posthaste::internal::other_engine::OtherEngine;
use posthaste::internal::schema::ALL_VERSIONS;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Addition, Admin, Count, DeadSelection, Diagnose, DiagnoseOptions, Error, Expiry, Finding, ListFilter,
    MessageDetails, MessageId, MessageInfo, Migration, Mode, Purge, PurgeReport, Purged, Stats, StoredReport,
};

use super::handle::PostgresStore;
use super::jobs::Jobs;
use crate::maintenance::partitions::PartitionPlan;
use crate::ops::diagnostics::Diagnostics;
use crate::ops::{dead_letters, destinations, inspect, repair, search, stats};
use crate::schema::{additions, scripts};

#[async_trait]
impl Admin for PostgresStore {
    /// Also creates the first partitions of a new partitioned outbox.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        self.check_engine().await?;
        let jobs = self.jobs().await?;
        let applied = jobs.schema.migrate(&ALL_VERSIONS).await?;
        if !applied.is_empty()
            && let Some(every) = self.options().partition
        {
            self.maintain_partitions(&PartitionPlan::new(every).retention(None)).await?;
        }
        additions::try_enqueue_function(&jobs.table, jobs.lock).await?;
        add_relay_health(Arc::new(self.clone())).await?;
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.jobs().await?.schema.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<Addition>, Error> {
        additions::list(self.table().await?).await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        let jobs = self.jobs().await?;
        additions::apply(self, &jobs.table, jobs.lock, name).await
    }

    fn branching(&self) -> Option<FanOutSupport> {
        Some(backend::support(self.clone()))
    }

    fn migration_sql(&self) -> Vec<Migration> {
        scripts::migrations(&self.offline_name(), self.options())
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        let jobs = self.jobs().await?;
        Ok(stats::counts(&jobs.table, &jobs.row_security, cap).await?.stats)
    }

    /// Lists in order of enqueueing. A list of processed messages or of all states is in order of id, which starts with
    /// the creation time.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        inspect::show(self.table().await?, id).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        dead_letters::apply(self.table().await?, self.waker(), Action::Redrive, selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        dead_letters::apply(self.table().await?, self.waker(), Action::Discard, selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let jobs = self.jobs().await?;
        let age = dead_letters::Age { older_than: purge.older_than, keep_parked: false };
        let purge_dead = |limit| dead_letters::purge(&jobs.table, self.waker(), age, limit);
        jobs.maintenance.purge(purge, purge_dead).await
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let Purge { older_than, limit, .. } = expiry.to_purge()?;
        let jobs = self.jobs().await?;
        let age = dead_letters::Age { older_than, keep_parked: true };

        if expiry.is_probe {
            let has_more = if expiry.dead {
                dead_letters::has_expired(&jobs.table, self.waker(), age).await?
            } else {
                jobs.maintenance.processed.has_expired(older_than).await?
            };
            return Ok(Some(PurgeReport::of_probe(has_more)));
        }

        let deleted = if expiry.dead {
            dead_letters::purge(&jobs.table, self.waker(), age, limit).await?
        } else {
            jobs.maintenance.processed.purge(older_than, limit).await?
        };

        let rows = deleted.rows as u64;
        let (processed, dead) = if expiry.dead { (0, rows) } else { (rows, 0) };
        Ok(Some(PurgeReport::new(Purged { processed, dead }, deleted.locked as u64)))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        search::scan(self.table().await?, request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        repair::repair(self.table().await?, self.waker(), action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        let jobs = self.jobs().await?;
        stats::count_enqueued(&jobs.table, &jobs.sequence, mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        repair::end_backoff(self.table().await?, self.waker()).await
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        self.jobs().await?.leaser.relay_reports().await
    }

    async fn oldest_overdue_age(&self, rows: u32) -> Result<Option<std::time::Duration>, Error> {
        Ok(self.overdue(rows, true, None).await?.age)
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        stats::count_processed(self.table().await?, cap).await
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        destinations::set_paused(self.table().await?, destination, paused).await
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.jobs().await?.warnings.all().await
    }
}

#[async_trait]
impl Diagnose for PostgresStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        match self.jobs().await {
            Ok(Jobs { table, row_security, sequence, notifier, warnings, maintenance, .. }) => {
                let processed = &maintenance.processed;
                let diagnostics =
                    Diagnostics { table, row_security, sequence, notifier, warnings, processed };
                diagnostics.run(self, options).await
            }
            Err(error) => {
                let engine = self.other_engine().map(OtherEngine::finding);
                engine.into_iter().chain([checks::from_error("connection", &error)]).collect()
            }
        }
    }
}
