//! The operator's interface, and the health checks.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::fan_out::{FanOutSupport, add_relay_health};
use posthaste::internal::backend::{self, Backend};
use posthaste::internal::history::repair_event;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Addition, Admin, Count, DeadSelection, Diagnose, DiagnoseOptions, Error, ErrorKind, Expiry, Finding,
    ListFilter, MessageDetails, MessageId, MessageInfo, Migration, Mode, Purge, PurgeReport, Purged, Stats,
    StoredReport,
};

use super::handle::SqliteStore;
use crate::ops::{destinations, diagnostics, repair, search};
use crate::schema::{self, additions};

#[async_trait]
impl Admin for SqliteStore {
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        let applied = self
            .run_checkpointed(|jobs, session| schema::migrate(&jobs.table, &jobs.additions, session))
            .await?;
        add_relay_health(Arc::new(self.clone())).await?;
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        match self
            .run(|jobs, session| schema::pending(&jobs.table, &jobs.additions, session.connection()))
            .await
        {
            // The file does not exist yet.
            Err(error) if error.kind() == ErrorKind::NotMigrated => Ok(self.migration_sql()),
            pending => pending,
        }
    }

    async fn additions(&self) -> Result<Vec<Addition>, Error> {
        self.run(|jobs, session| additions::list(&jobs.table, session.connection())).await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        let name = name.to_owned();
        self.run_checkpointed(move |jobs, session| additions::apply(&jobs.table, session, &name)).await
    }

    fn branching(&self) -> Option<FanOutSupport> {
        Some(backend::support(self.clone()))
    }

    fn migration_sql(&self) -> Vec<Migration> {
        schema::migrations(self.jobs.table.name(), &self.jobs.additions)
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        Ok(self.run(move |jobs, session| jobs.statistics.counts(session, cap)).await?.stats)
    }

    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        self.run(move |jobs, session| jobs.inspector.show(session, id)).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.connections().checkpointed(self.jobs.dead_letters.apply(Action::Redrive, selection, mode)).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.connections().checkpointed(self.jobs.dead_letters.apply(Action::Discard, selection, mode)).await
    }

    async fn purge(&self, request: &Purge) -> Result<Purged, Error> {
        request.check()?;
        let purge_dead = |limit| self.jobs.dead_rows.purge_exhaustively(request.older_than, limit);
        let purge = self.jobs.maintenance.purge(request, purge_dead);
        let report = self.connections().checkpointed(purge).await?;
        Ok(report.purged)
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let Purge { older_than, limit, .. } = expiry.to_purge()?;
        let rows = if expiry.dead { &self.jobs.expiring_dead_rows } else { &self.jobs.maintenance.processed };
        if expiry.is_probe {
            let has_more = rows.has_expired(older_than).await?;
            return Ok(Some(PurgeReport::of_probe(has_more)));
        }

        let deleted = self.connections().checkpointed(rows.purge(older_than, limit)).await?.rows as u64;
        let purged = if expiry.dead {
            Purged { processed: 0, dead: deleted }
        } else {
            Purged { processed: deleted, dead: 0 }
        };
        Ok(Some(PurgeReport::new(purged, 0)))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        let request = request.clone();
        self.run(move |jobs, session| search::scan(&jobs.table, &jobs.inspector, session, &request)).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let targets = targets.to_vec();
        let event = repair_event(action);
        self.run_checkpointed(move |jobs, session| {
            repair::apply(
                &jobs.table,
                &jobs.inspector,
                &jobs.dead_letters,
                session,
                action,
                &targets,
                event.as_deref(),
            )
        })
        .await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.run(move |jobs, session| jobs.statistics.count_enqueued(session, mark)).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.run_checkpointed(|jobs, session| repair::end_backoff(&jobs.table, session)).await?;
        self.waker.wake();
        Ok(())
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        self.run(|jobs, session| jobs.leaser.reports(session)).await
    }

    async fn oldest_overdue_age(&self, rows: u32) -> Result<Option<std::time::Duration>, Error> {
        Ok(self.overdue(rows, true, None).await?.age)
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        self.run(move |jobs, session| jobs.statistics.count_processed(session, cap)).await
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let name = destination.to_owned();
        self.run_checkpointed(move |jobs, session| {
            destinations::set_paused(&jobs.table, session, &name, paused)
        })
        .await
    }
}

#[async_trait]
impl Diagnose for SqliteStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        diagnostics::run(&self.jobs.table, &self.jobs.maintenance.processed, self, options).await
    }
}
