//! The operator's interface, and the health checks.

use async_trait::async_trait;
use posthaste::fan_out::FanOutSupport;
use posthaste::internal::backend::{self, Backend};
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Admin, DeadSelection, Diagnose, DiagnoseOptions, Error, Expiry, Finding, ListFilter, MessageDetails,
    MessageId, MessageInfo, Migration, Mode, Purge, PurgeReport, Purged, Stats,
};

use crate::connection::Purpose;
use crate::maintenance::cleanup::{self, Cleanup};
use crate::ops::diagnostics::Diagnostics;
use crate::ops::repair::Change;
use crate::ops::{dead_letters, destinations, inspect, search, stats};
use crate::schema::additions;
use crate::store::handle::MySqlStore;
use crate::store::jobs::Jobs;

#[async_trait]
impl Admin for MySqlStore {
    /// Also adds the missing columns and indexes to a velmie/outbox table, and creates the first partitions of a
    /// partitioned one. If it is interrupted, run it again.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        self.migrate_with(&self.0.schema).await
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.0.schema.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<posthaste::Addition>, Error> {
        additions::list(&self.0.table, &self.0.catalog).await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        // MariaDB can add the column without copying the table only before it is adopted.
        if name == posthaste::Addition::HISTORY && !self.changes_to_adopt().await?.is_empty() {
            return additions::add_to_table(&self.0.table, name).await;
        }
        additions::apply(self, &self.0.table, &self.0.catalog, self.0.options.migration_timeout, name).await
    }

    fn branching(&self) -> Option<FanOutSupport> {
        Some(backend::support(self.clone()))
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.0.schema.migrations()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        Ok(stats::counts(&self.0.table, &self.0.order, cap).await?.stats)
    }

    /// Lists in id order. An id begins with its creation time.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        inspect::show(&self.0.table, &self.0.order, &self.0.large_json, id).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        dead_letters::apply(&self.0.repairer, Change::Redrive, selection, mode).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        dead_letters::apply(&self.0.repairer, Change::Discard, selection, mode).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let purge_dead = |limit| dead_letters::purge(&self.0.repairer, purge.older_than, limit);
        self.0.maintenance.purge(purge, purge_dead).await
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let Purge { older_than: retention, include_dead, limit } = expiry.to_purge()?;
        if expiry.is_probe {
            let rows = if expiry.dead { &self.0.dead_rows } else { &self.0.maintenance.processed };
            let has_more = rows.has_expired(retention).await?;
            return Ok(Some(PurgeReport::of_probe(has_more)));
        }

        // A `Cleanup` reads a limit of zero as the default.
        if limit == 0 {
            return Ok(Some(PurgeReport::default()));
        }
        let cleanup = Cleanup { retention, limit, include_dead, lock_name: expiry.lock_name.clone() };
        let (report, locked) = cleanup::run(
            &self.0.table,
            &self.0.maintenance.processed,
            &self.0.dead_rows,
            &cleanup,
            expiry.dead,
        )
        .await?;
        let purged = Purged { processed: report.processed, dead: report.dead };
        Ok(report.ours.then(|| PurgeReport::new(purged, locked as u64)))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        search::scan(&self.0.table, &self.0.order, request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.0.repairer.repair(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        stats::count_enqueued(&self.0.table, mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.0.repairer.end_backoff(&self.0.leaser).await
    }

    async fn relay_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.0.leaser.relay_reports().await
    }

    async fn oldest_overdue_age(&self, rows: u32) -> Result<Option<std::time::Duration>, Error> {
        Ok(self.overdue(rows, true, None).await?.age)
    }

    async fn uncommitted_backlog(&self) -> Result<Option<u64>, Error> {
        self.0.table.uncommitted_backlog(Purpose::Other).await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<posthaste::Count>, Error> {
        stats::count_processed(&self.0.table, cap).await.map(Some)
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        destinations::set_paused(&self.0.table, destination, paused).await
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.0.warnings.all().await
    }
}

#[async_trait]
impl Diagnose for MySqlStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        let Jobs { table, catalog, warnings, .. } = &*self.0;
        let max_payload_bytes = self.0.options.rules.max_payload_bytes;
        let processed = &self.0.maintenance.processed;
        Diagnostics { table, catalog, warnings, processed, max_payload_bytes }.run(self, options).await
    }
}
