//! One relay's connection to the store: adds latency and errors, and reports to the oracle.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fastrand::Rng;
use posthaste::internal::backend::Backend;
use posthaste::internal::protocol::{
    BeginAttempt, DueRecords, FetchRequest, Keys, LeaseRequest, Leases, Page, RecordRef, RelayId,
    SettleReport, SettleRequest, UpkeepRequest,
};
use posthaste::monitoring::{Position, UpkeepReport};
use posthaste::{Error, ErrorKind, Key, MessageId, Record, Store};
use tokio::time::{Instant, sleep};

use super::config::{Config, Weather};
use super::memory_meter::MemoryMeter;
use super::oracle::Oracle;
use crate::shared::Shared;

pub(super) struct FaultyStore {
    pub(super) store: Arc<dyn Store>,
    pub(super) config: Arc<Config>,
    pub(super) oracle: Shared<Oracle>,
    pub(super) meter: Shared<MemoryMeter>,
    pub(super) rng: Shared<Rng>,
    pub(super) relay: usize,
    pub(super) began: Instant,
}

impl FaultyStore {
    async fn call<T>(&self, name: &str, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let mut rng = self.rng.lock().fork();
        let roll = (self.config.weather == Weather::Storm).then(|| rng.u32(..1_000));
        let mut latency = |stalls: bool| {
            let stall = if stalls { self.config.lease * rng.u32(..200) / 100 } else { Duration::ZERO };
            stall + Duration::from_millis(rng.u64(..=self.config.store_ms))
        };
        let failure = |when: &str| {
            self.log(&format!("{name} fails {when} it takes effect"));
            Error::new(ErrorKind::Unavailable, "injected failure")
        };
        // Every call takes time, so that a relay in a busy loop cannot stop the virtual clock.
        sleep(latency(matches!(roll, Some(0..4))).max(Duration::from_millis(1))).await;
        let result = match roll {
            Some(10..35) => Err(failure("before")),
            Some(35..55) => call.await.and_then(|_| Err(failure("after"))),
            Some(55..58) => {
                if name == "settle" {
                    // The relay cannot tell this from a refused row, which it does not wait for when it releases the lane.
                    self.oracle.lock().disrupted(format!("relay {} takes a panic for a refusal", self.relay));
                }
                std::panic::resume_unwind(Box::new(failure("with a panic before")))
            }
            _ => call.await,
        };
        sleep(latency(matches!(roll, Some(4..8)))).await;
        result
    }

    /// In some storms, a few rows at a time cannot be updated for two seconds.
    fn refuses(&self, id: MessageId) -> bool {
        let period = u128::from(self.began.elapsed().as_secs() / 2);
        self.config.weather == Weather::Storm
            && self.config.seed % 4 == 1
            && (id.as_uuid().as_u128() ^ period).is_multiple_of(31)
    }

    fn log(&self, text: &str) {
        self.oracle.lock().log(format!("relay {} {text}", self.relay));
    }

    fn track(&self, page: &mut Page) {
        self.oracle.lock().pages += usize::from(!page.records.is_empty());
        if !self.config.real_time {
            page.records.iter_mut().for_each(|record| MemoryMeter::track(&self.meter, record));
        }
    }
}

#[async_trait]
impl Store for FaultyStore {
    fn backend(&self) -> Arc<dyn Backend> {
        self.store.backend()
    }

    async fn renew(&self, request: &LeaseRequest) -> Result<Leases, Error> {
        self.call("lease", self.store.renew(request)).await
    }

    async fn leave(&self, relay: RelayId) -> Result<(), Error> {
        self.call("leave", self.store.leave(relay)).await
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<Page, Error> {
        let fetch = async {
            let page = self.store.fetch(request).await?;
            let (read, horizon) = (describe(request, &page), show(page.horizon));
            let unfinished = page.due.iter().filter(|search| !search.end).count();
            self.log(&format!("{read} horizon={horizon} unfinished-due={unfinished}"));
            Ok(page)
        };
        let mut page = self.call("fetch", fetch).await?;
        self.track(&mut page);
        Ok(page)
    }

    async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        self.call("begin_attempt", self.store.begin_attempt(attempt)).await
    }

    async fn is_pending(&self, record: &RecordRef) -> Result<bool, Error> {
        self.call("is_pending", self.store.is_pending(record)).await
    }

    async fn live_reports(&self) -> Result<Vec<posthaste::internal::protocol::StoredReport>, Error> {
        let _poll = MemoryMeter::poll(&self.meter);
        self.call("live_reports", self.store.live_reports()).await
    }

    async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        let settle = async {
            if request.settlements.iter().any(|settlement| self.refuses(settlement.record.id)) {
                // A relay that releases the lane meanwhile leaves the message to be published again.
                self.oracle.lock().disrupted(format!("relay {} is refused a row", self.relay));
                return Err(Error::new(ErrorKind::Database, "a constraint refuses the row"));
            }
            self.store.settle(request).await.inspect(|report| self.oracle.lock().settled(request, report))
        };
        self.call("settle", settle).await
    }

    fn max_concurrent_settles(&self) -> usize {
        [1, 2, 4][(self.config.seed % 3) as usize]
    }

    async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        self.call("upkeep", self.store.upkeep(request)).await
    }

    async fn paused(&self) -> Result<Vec<String>, Error> {
        let _poll = MemoryMeter::poll(&self.meter);
        self.call("paused", self.store.paused()).await
    }

    async fn set_idle(&self, relay: RelayId, idle: bool) -> Result<(), Error> {
        self.call("set_idle", self.store.set_idle(relay, idle)).await
    }

    async fn rung(&self) {
        self.store.rung().await;
    }
}

/// A read as one line of history. Simulated positions equal message numbers until the first failover.
fn describe(request: &FetchRequest, page: &Page) -> String {
    let scans = request.scans.iter().zip(&page.reached).map(|(scan, reached)| {
        let due = match scan.due {
            DueRecords::Skip => String::new(),
            DueRecords::UpTo(position) => format!("+due..{}", position.major),
            DueRecords::All => "+due".to_owned(),
        };
        let stop = if reached.end { "end".to_owned() } else { show(reached.position) };
        let (lane, after, until) = (scan.lane.0, show(scan.after), show(scan.until));
        format!("L{lane}r{}({after},{until}]{due}>{stop}", reached.revision)
    });
    let (filter, keys) = match &request.keys {
        Keys::Only(keys) => ("only", keys),
        Keys::Except(keys) => ("except", keys),
    };
    let positions =
        |records: &[Record]| records.iter().map(|record| record.position.major).collect::<Vec<_>>();
    format!(
        "reads {} {filter}=[{}] excluded={} rows={} per-key={} scan={}: {:?} gone={:?} blocked={:?} watermark={}",
        scans.collect::<Vec<_>>().join(" "),
        keys.iter().map(Key::aggregate_id).collect::<Vec<_>>().join(","),
        request.in_hand.len(),
        request.max_rows,
        request.max_per_key,
        request.max_scanned,
        positions(&page.records),
        positions(&page.gone),
        page.blocked.iter().map(|blocked| blocked.position.major).collect::<Vec<_>>(),
        show(page.reached.first().and_then(|reached| reached.firm)),
    )
}

fn show(position: Option<Position>) -> String {
    position.map_or_else(|| "-".to_owned(), |position| position.major.to_string())
}
