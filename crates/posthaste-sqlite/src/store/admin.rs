//! [`Admin`] for SQLite.

use async_trait::async_trait;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Admin, DeadSelection, Error, ErrorKind, ListFilter, MessageDetails, MessageId, MessageInfo, Migration,
    Mode, Purge, Purged, Stats,
};

use crate::mend::{self, Mending};
use crate::store::SqliteStore;
use crate::{actions, list, pause, purge, scan, schema, stats};

#[async_trait]
impl Admin for SqliteStore {
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        self.checkpointed(self.connection.run(schema::migrate)).await
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        let pending =
            self.connection.run(|database| schema::pending(database.connection(), database.sql())).await;
        match pending {
            // Opening says so where there is no file yet.
            Err(error) if error.kind() == ErrorKind::NotMigrated => Ok(self.migration_sql()),
            pending => pending,
        }
    }

    async fn additions(&self) -> Result<Vec<posthaste::Addition>, Error> {
        self.connection.run(crate::additions::list).await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        let name = name.to_owned();
        self.checkpointed(self.connection.run(move |database| crate::additions::apply(database, &name))).await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        schema::migrations(&self.connection.settings().sql.table)
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        self.connection.run(move |database| stats::stats(database, cap)).await
    }

    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        self.connection.run(move |database| list::show(database, id)).await
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.checkpointed(mend::mend(&self.connection, Mending::Redrive, selection, mode)).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.checkpointed(mend::mend(&self.connection, Mending::Discard, selection, mode)).await
    }

    async fn purge(&self, request: &Purge) -> Result<Purged, Error> {
        request.check()?;
        self.checkpointed(purge::purge(&self.connection, request)).await
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        let request = request.clone();
        self.connection.run(move |database| scan::scan(database, &request)).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let targets = targets.to_vec();
        self.checkpointed(self.connection.run(move |database| actions::apply(database, action, &targets)))
            .await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        self.connection.run(move |database| scan::count_enqueued(database, mark)).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        let revise = self
            .connection
            .run(|database| database.write("ending backoffs", |step| step.execute(&step.sql.revise, [])));
        self.checkpointed(revise).await?;
        self.waker().wake();
        Ok(())
    }

    async fn relay_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.connection.run(crate::health::reports).await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<posthaste::Count>, Error> {
        self.connection.run(move |database| stats::count_processed(database, cap)).await
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let destination = destination.to_owned();
        self.checkpointed(
            self.connection.run(move |database| pause::set_paused(database, &destination, paused)),
        )
        .await
    }
}
