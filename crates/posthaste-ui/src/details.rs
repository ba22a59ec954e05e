//! What the live pages show besides their charts. Each part is read separately, and only while someone looks at it.

use std::sync::Arc;
use std::time::Duration;

use posthaste::ops::{BlockingKey, CountLimit, Failures, Operations, Ranking, Reading};
use posthaste::{Count, Error};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::on_demand::{LONG_WAIT, Loaded, OnDemand, SHORT_WAIT, Version};

pub(crate) const COUNT_LIMIT: CountLimit = CountLimit { cap: 100_000, max_rows: 200_000 };
const MAX_BLOCKING_KEYS: usize = 8;
const RANKING_TIME_LIMIT: Duration = Duration::from_secs(1);

/// `None` if nothing is blocked.
pub(crate) type BlockingKeys = Option<Ranking<BlockingKey>>;

#[derive(Clone)]
pub(crate) struct Details {
    operations: Operations,
    /// Held during a recount. A store runs one such query at a time, so others could time out behind it.
    counting: Arc<Mutex<()>>,
    /// A reading whose messages were counted up to [`COUNT_LIMIT`].
    counts: OnDemand<Reading>,
    failures: OnDemand<Failures>,
    blocking_keys: OnDemand<Ranking<BlockingKey>>,
    uncommitted: OnDemand<Option<u64>>,
}

impl Details {
    pub(crate) fn new(operations: Operations) -> Self {
        Self {
            operations: operations.with_time_limit(RANKING_TIME_LIMIT),
            counting: Arc::default(),
            counts: OnDemand::default(),
            failures: OnDemand::default(),
            blocking_keys: OnDemand::default(),
            uncommitted: OnDemand::default(),
        }
    }

    /// Larger counts for a reading that has lower bounds. There are none if counting is slow or fails.
    pub(crate) async fn recounted(&self, reading: &Reading, version: Version) -> Option<Reading> {
        if !reading.has_lower_bounds() {
            return None;
        }

        // The counts of a larger backlog are lower bounds in any case.
        let wait = if reading.due.count > COUNT_LIMIT.max_rows { SHORT_WAIT } else { LONG_WAIT };
        let query = Box::pin(self.clone().recount(reading.clone()));
        self.counts.get(version, wait, query).await?.ok()
    }

    /// Lets the other parts go first, because a recount can be the slowest and matters least.
    async fn recount(self, reading: Reading) -> Result<Reading, Error> {
        let others =
            async { tokio::join!(self.failures.idle(), self.blocking_keys.idle(), self.uncommitted.idle()) };
        let _ = timeout(LONG_WAIT, others).await;

        let _counting = self.counting.lock().await;
        reading.recount(COUNT_LIMIT).await
    }

    /// Delays a query until no recount is running.
    pub(crate) fn after_recount<F: Future>(&self, query: F) -> impl Future<Output = F::Output> + use<F> {
        let counting = self.counting.clone();
        let query = Box::pin(query);
        async move {
            drop(counting.lock().await);
            query.await
        }
    }

    /// The number of dead letters, as far as it is known. A lower bound can start a recount for the next page.
    pub(crate) fn dead(&self, reading: &Reading, version: Version) -> Count {
        // The recount of a large backlog could delay a repair.
        let stats = &reading.stats;
        if stats.dead.capped && !stats.ready.capped && !stats.waiting.capped {
            self.counts.request(version, Box::pin(self.clone().recount(reading.clone())));
        }

        let recount = self.counts.peek(version).filter(|_| stats.dead.capped);
        recount.map(|it| it.stats.dead).filter(|dead| dead.count >= stats.dead.count).unwrap_or(stats.dead)
    }

    pub(crate) async fn failures(&self, reading: &Reading, version: Version) -> Loaded<Failures> {
        if reading.lag.age.is_zero() {
            return Some(Ok(Failures::default()));
        }
        let reading = reading.clone();
        self.failures
            .get(version, LONG_WAIT, self.after_recount(async move { reading.failures().await }))
            .await
    }

    /// Whether a page has recently shown failed messages.
    pub(crate) fn has_shown_failures(&self, version: Version) -> bool {
        self.failures.peek(version).is_some_and(|failures| !failures.groups.is_empty())
    }

    pub(crate) async fn blocking_keys(&self, reading: &Reading, version: Version) -> Loaded<BlockingKeys> {
        if reading.stats.blocked == Count::default() {
            return Some(Ok(None));
        }
        let operations = self.operations.clone();
        let query = self.after_recount(async move { operations.blocking_keys(MAX_BLOCKING_KEYS).await });
        Some(self.blocking_keys.get(version, LONG_WAIT, query).await?.map(Some))
    }

    pub(crate) async fn uncommitted(&self, reading: &Reading, version: Version) -> Option<u64> {
        let reading = reading.clone();
        let query = self.after_recount(async move { Ok(reading.uncommitted().await) });
        self.uncommitted.get(version, LONG_WAIT, query).await?.ok()?
    }
}
