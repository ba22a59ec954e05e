//! The [`Store`] implementation.

use async_trait::async_trait;

use super::MemoryStore;
use crate::error::Error;
use crate::fetch::{FetchRequest, Fetched};
use crate::health::RelayReport;
use crate::store::{
    BeginAttempt, LeaseRequest, Leases, Page, ReadRequest, RelayId, SettleReport, SettleRequest, Store,
    UpkeepReport, UpkeepRequest,
};

#[async_trait]
impl Store for MemoryStore {
    async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        Ok(self.table().lease(request, None, self.clock.now()))
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        Ok(self.table().lease(request, Some(report), self.clock.now()))
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.table().leave(relay);
        Ok(())
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        Ok(self.table().read(request, self.clock.now()))
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        Ok(self.table().fetch(request, self.clock.now()))
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        Ok(self.table().begin_attempt(attempt))
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        Ok(self.table().settle(request, self.clock.now()))
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        Ok(self.table().maintain(request, self.clock.now()))
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        let table = self.table();
        let paused = table.destinations.iter().filter(|(_, destination)| destination.paused_at.is_some());
        Ok(paused.map(|(name, _)| name.clone()).collect())
    }

    /// Does nothing, because every commit wakes the relays.
    async fn set_idle(&self, _relay: RelayId, _idle: bool) -> Result<(), Error> {
        Ok(())
    }

    async fn rung(&self) {
        self.waker.woken().await;
    }
}
