//! Detects a large open transaction, and gives scans the time to cross its rows.
//!
//! The server looks up the row of every uncommitted index entry, and no `LIMIT` bounds that work. A scan that times out
//! for this reason would never succeed, so it is repeated with a longer time limit. Other scans keep the usual limit,
//! which detects a dead server.

use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use mysql_async::Row;
use posthaste::Error;
use tokio::time::Instant;

use crate::connection::{Isolation, Purpose, Session, first, get, missing_result};
use crate::error::Failure;
use crate::table::value::{bytes, int, limit, list};
use crate::table::{Backfill, Table};

const OPERATION: &str = "looking for uncommitted messages";
/// One pending row in this many is sampled, so a full sample covers about a million rows.
const STRIDE: u64 = 512;
const MAX_SAMPLE: usize = 2_000;
/// Bounds the memory that the server needs to plan a statement.
const MAX_IDS: usize = 500;
/// Fewer uncommitted rows do no harm.
const MIN_ROWS: u64 = 5_000;
/// An estimate is used for this many times as long as it took.
const REUSE_FACTOR: u32 = 20;
/// The time limit of an estimate. It is generous, because delivery depends on the estimate even on a busy server.
const ESTIMATE_LIMIT: Duration = Duration::from_secs(20);
const TIME_PER_ROW: Duration = Duration::from_micros(50);
const MAX_LIMIT: Duration = Duration::from_mins(30);

/// The size of a sample of pending rows, and how many of them are uncommitted.
pub(crate) struct Sample {
    pub(crate) rows: usize,
    pub(crate) uncommitted: u64,
}

impl Table {
    /// About how many pending rows are uncommitted, if they are many.
    pub(crate) async fn uncommitted_backlog(&self, purpose: Purpose) -> Result<Option<u64>, Error> {
        if let Some((rows, expires_at)) = self.backfill().estimate
            && Instant::now() < expires_at
        {
            return Ok(rows);
        }

        let mut session = self.session(purpose, OPERATION).await?;
        session.set_time_limit(self.timeout.max(ESTIMATE_LIMIT));
        let began = Instant::now();
        let estimate = self.estimate(&mut session).await;
        let estimate = self.finish(session, OPERATION, estimate).await?;
        let rows = (estimate >= MIN_ROWS).then_some(estimate);

        let mut state = self.backfill();
        let expires_at = began + began.elapsed() * REUSE_FACTOR;
        state.estimate = Some((rows, expires_at));
        if rows.is_none() {
            state.limit = None;
        }
        Ok(rows)
    }

    /// Checks the rows whose ids a query returns.
    pub(crate) async fn sample_uncommitted(&self, query: &str) -> Result<Sample, Error> {
        let mut session = self.session(Purpose::Other, OPERATION).await?;
        session.set_time_limit(self.timeout.max(ESTIMATE_LIMIT));
        let sample = self.sample(&mut session, query).await;
        self.finish(session, OPERATION, sample).await
    }

    async fn estimate(&self, session: &mut Session) -> Result<u64, Failure> {
        let query = self.sql.sample_pending.bind(&[("stride", int(STRIDE)), ("limit", limit(MAX_SAMPLE))]);
        let uncommitted = self.sample(session, &query).await?.uncommitted;

        // The estimate is rounded to the nearest thousand.
        Ok((uncommitted * STRIDE + 500) / 1_000 * 1_000)
    }

    async fn sample(&self, session: &mut Session, query: &str) -> Result<Sample, Failure> {
        let sampled = session.uncommitted_rows(query).await?;
        let mut uncommitted = 0;
        for rows in sampled.chunks(MAX_IDS) {
            let ids = rows.iter().map(|row| get::<Vec<u8>>(row, "id").map(|id| bytes(&id)));
            let ids = list(ids.collect::<Result<Vec<_>, _>>()?);
            let count = self.sql.count_rows.bind(&[("ids", ids)]);
            let results =
                session.select(&[(Isolation::Committed, &count), (Isolation::Uncommitted, &count)]).await?;
            let [committed, all] = &results[..] else { return Err(missing_result()) };
            let all_rows: u64 = first(&all.rows, "total")?;
            let committed_rows: u64 = first(&committed.rows, "total")?;
            uncommitted += all_rows.saturating_sub(committed_rows);
        }
        Ok(Sample { rows: sampled.len(), uncommitted })
    }

    /// Like [`Table::query`], for an operator's statement that may scan pending rows.
    pub(crate) async fn scan(&self, operation: &str, sql: &str) -> Result<Vec<Row>, Error> {
        loop {
            let mut session = self.scan_session(Purpose::Other, operation).await?;
            let result = session.rows(sql).await;
            if let Some(rows) = self.finish_scan(session, (Purpose::Other, operation), result).await? {
                return Ok(rows);
            }
        }
    }

    /// Borrows a connection for statements that scan pending rows.
    pub(crate) async fn scan_session(&self, purpose: Purpose, operation: &str) -> Result<Session, Error> {
        if self.backfill().limit.is_some() {
            // This restores the usual limit once the transaction has ended.
            self.uncommitted_backlog(purpose).await?;
        }

        let mut session = self.session(purpose, operation).await?;
        if let Some(limit) = self.backfill().limit {
            session.set_time_limit(limit);
        }
        Ok(session)
    }

    /// Like [`Table::finish`], but returns `None` if the scan must be repeated, because its time limit has been raised.
    pub(crate) async fn finish_scan<T>(
        &self,
        session: Session,
        (purpose, operation): (Purpose, &str),
        result: Result<T, Failure>,
    ) -> Result<Option<T>, Error> {
        let has_timed_out = matches!(result, Err(Failure::TimedOut));
        let result = self.finish(session, operation, result).await;

        if has_timed_out && let Ok(Some(rows)) = self.uncommitted_backlog(purpose).await {
            let mut state = self.backfill();
            let old = state.limit.unwrap_or(self.timeout);
            let needed = TIME_PER_ROW * u32::try_from(rows).unwrap_or(0);
            if old < MAX_LIMIT {
                let limit = (old * 4).max(needed).min(MAX_LIMIT);
                state.limit = Some(limit);
                tracing::warn!(
                    rows,
                    ?limit,
                    "an open transaction holds many uncommitted messages; reads get more time"
                );
                return Ok(None);
            }
        }
        result.map(Some)
    }

    fn backfill(&self) -> MutexGuard<'_, Backfill> {
        self.backfill.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
