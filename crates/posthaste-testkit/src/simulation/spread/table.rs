//! One process's connection to a table that can be locked, dropped or replaced.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::{
    BeginAttempt, Error, ErrorKind, FetchRequest, Fetched, LeaseRequest, Leases, MemoryStore, Page,
    ReadRequest, RecordRef, RelayId, RelayReport, SettleReport, SettleRequest, Store, UpkeepReport,
    UpkeepRequest,
};
use tokio::time::sleep;

use crate::shared::Shared;

const LATENCY: Duration = Duration::from_millis(3);
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Connection {
    /// `None` once it is dropped.
    pub(super) table: Shared<Option<MemoryStore>>,
    pub(super) is_locked: bool,
    /// Set when the process crashes. No call reaches the table from then on.
    pub(super) has_crashed: Shared<bool>,
}

impl Connection {
    async fn table(&self) -> Result<MemoryStore, Error> {
        sleep(LATENCY).await;
        if *self.has_crashed.lock() {
            std::future::pending::<()>().await;
        }
        self.table.lock().clone().ok_or_else(|| Error::new(ErrorKind::NotMigrated, "the table is missing"))
    }

    async fn writable(&self) -> Result<MemoryStore, Error> {
        if self.is_locked {
            sleep(LOCK_TIMEOUT).await;
            return Err(Error::new(ErrorKind::Unavailable, "the table is locked"));
        }
        self.table().await
    }
}

#[async_trait]
impl Store for Connection {
    async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        self.table().await?.lease(request).await
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        self.table().await?.renew(request, report).await
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.table().await?.leave(relay).await
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        self.table().await?.read(request).await
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        self.table().await?.fetch(request).await
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        self.writable().await?.begin_attempt(attempt).await
    }

    async fn is_pending(&self, record: &RecordRef) -> Result<bool, Error> {
        self.table().await?.is_pending(record).await
    }

    async fn live_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.table().await?.live_reports().await
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        self.writable().await?.settle(request).await
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        self.table().await?.upkeep(request).await
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        self.table().await?.paused().await
    }

    async fn set_idle(&self, _relay: RelayId, _idle: bool) -> Result<(), Error> {
        Ok(())
    }

    async fn rung(&self) {
        let table = self.table.lock().clone();
        match table {
            Some(table) => table.rung().await,
            None => std::future::pending().await,
        }
    }
}
