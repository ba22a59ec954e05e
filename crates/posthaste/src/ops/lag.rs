//! The lag of an outbox.

use std::time::Duration;

use crate::fan_out::Table;
use crate::internal::backend::Backend;
use crate::{Admin, Count, Error, Stats};

/// The threshold of the alert `PosthasteLag`.
pub(super) const MAX_LAG: Duration = Duration::from_mins(1);
/// The first query examines about this many messages, which is usually enough to determine the lag.
pub(super) const FIRST_ROWS: u32 = 10_000;
/// No query examines many more messages than this, so that the cost does not grow with the backlog.
const MAX_ROWS: u32 = 200_000;

/// How long the oldest undelivered message has been overdue, counted from when it was first due.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Lag {
    /// The longest time that was found.
    pub age: Duration,
    /// Whether it is a lower bound, because not every message was examined.
    pub capped: bool,
}

impl Lag {
    /// The age of the oldest ready message.
    pub(super) fn of_ready(stats: &Stats) -> Self {
        Self { age: stats.oldest_ready_age.unwrap_or_default(), capped: false }
    }

    /// What is known if the store's search has failed.
    pub(super) fn after_error(stats: &Stats) -> Self {
        Self { capped: true, ..Self::of_ready(stats) }
    }

    pub(super) fn max(self, other: Self) -> Self {
        Self { age: self.age.max(other.age), capped: self.capped || other.capped }
    }

    /// Whether it is, or may be, long enough for an alert.
    pub fn may_be_late(self) -> bool {
        self.capped || self.age > MAX_LAG
    }

    /// Formats it. A lower bound ends in `+`, and one of zero is `unknown`.
    pub fn format(self, format: impl FnOnce(Duration) -> String) -> String {
        match (self.capped, self.age.is_zero()) {
            (false, _) => format(self.age),
            (true, false) => format(self.age) + "+",
            (true, true) => "unknown".to_owned(),
        }
    }
}

/// Reads the lag. It is exact with up to 100,000 pending messages.
///
/// # Errors
/// The store fails.
pub async fn lag(admin: &dyn Admin, stats: &Stats) -> Result<Lag, Error> {
    if pending(stats) == 0 {
        return Ok(Lag::of_ready(stats));
    }

    // A store divides the rows among its lanes, so only a search without a limit is sure to examine every message.
    let is_counted = !stats.ready.capped && !stats.waiting.capped;
    let is_small = is_counted && pending(stats) <= u64::from(MAX_ROWS);
    let overdue = admin.oldest_overdue_age(if is_small { u32::MAX } else { MAX_ROWS }).await?;

    let age = overdue.max(stats.oldest_ready_age).unwrap_or_default();
    Ok(Lag { age, capped: !is_small && stats.waiting != Count::default() })
}

/// Reads the lag of one table. With `is_exact`, it examines every pending message.
pub(super) async fn of_table(table: &Table, stats: &Stats, is_exact: bool) -> Result<Lag, Error> {
    match table.backend() {
        Some(backend) => search(&*backend, stats, if is_exact { u32::MAX } else { FIRST_ROWS }).await,
        None => lag(&*table.admin, stats).await,
    }
}

fn pending(stats: &Stats) -> u64 {
    stats.ready.count + stats.waiting.count
}

/// The limit for repeating a partial search, unless that has examined enough. A store divides the rows among its lanes, so
/// it examines far fewer if a few lanes hold the messages.
pub(super) fn widen(rows: u32, examined: u64) -> Option<u32> {
    let factor = u64::from(MAX_ROWS).checked_div(examined)?;
    (factor >= 2 && rows < u32::MAX).then(|| (u64::from(rows) * factor).try_into().unwrap_or(u32::MAX))
}

/// Examines `rows` messages, and more if they do not determine the lag.
async fn search(backend: &dyn Backend, stats: &Stats, mut rows: u32) -> Result<Lag, Error> {
    if pending(stats) == 0 {
        return Ok(Lag::of_ready(stats));
    }

    let has_blocked = stats.blocked != Count::default();
    let mut overdue = backend.overdue(rows, has_blocked).await?;
    while overdue.is_partial
        && let Some(more) = widen(rows, overdue.examined)
    {
        rows = more;
        match backend.overdue(rows, has_blocked).await {
            Ok(wider) => overdue = wider,
            Err(error) => {
                tracing::debug!(%error, "cannot examine more messages, so the lag is a lower bound");
                break;
            }
        }
    }

    let age = overdue.age.max(stats.oldest_ready_age).unwrap_or_default();
    Ok(Lag { age, capped: overdue.is_partial })
}
