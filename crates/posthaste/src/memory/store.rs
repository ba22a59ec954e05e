//! The [`Store`] implementation.

use async_trait::async_trait;

use super::MemoryStore;
use super::fetch::fetch;
use super::maintenance::maintain;
use super::read::read;
use super::settle::{begin_attempt, settle};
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
        Ok(self.table().leases.lease(request, None, self.clock.now()))
    }

    async fn renew(&self, request: &LeaseRequest, report: &RelayReport) -> Result<Leases, Error> {
        Ok(self.table().leases.lease(request, Some(report), self.clock.now()))
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.table().leases.leave(relay);
        Ok(())
    }

    async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        Ok(read(&self.table(), request, self.clock.now()))
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Fetched, Error> {
        Ok(fetch(&self.table(), request, self.clock.now()))
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        Ok(begin_attempt(&mut self.table(), attempt))
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        Ok(settle(&mut self.table(), request, self.clock.now()))
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        Ok(maintain(&mut self.table(), request, self.clock.now()))
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        Ok(self.table().leases.paused())
    }

    /// Does nothing, because every commit wakes the relays.
    async fn set_idle(&self, _relay: RelayId, _idle: bool) -> Result<(), Error> {
        Ok(())
    }

    async fn rung(&self) {
        self.waker.woken().await;
    }
}
