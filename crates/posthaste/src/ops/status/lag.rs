//! The lag of an outbox.

use std::time::Duration;

use super::retries::{Distant, RetryMemory, widen};
use crate::admin::Overdue;
use crate::fan_out::Table;
use crate::internal::backend::Backend;
use crate::ops::budgets::retries::{FIRST_ROWS, MAX_ROWS};
use crate::{Admin, Count, Error, Stats};

/// The threshold of the alert `PosthasteLag`.
pub(super) const MAX_LAG: Duration = Duration::from_mins(1);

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

/// The lag of one table, and what the search for it has seen.
#[derive(Debug, Clone, Default)]
pub(super) struct TableLag {
    pub(super) lag: Lag,
    pub(super) distant: Distant,
    /// The messages that are delayed on purpose.
    pub(super) delayed: Count,
    /// The messages that wait for the time of their retry.
    pub(super) backing_off: u64,
    /// How many messages that are not due were seen, also by an earlier search.
    pub(super) not_due: u64,
}

impl TableLag {
    /// The result for a store that cannot tell why its messages wait.
    pub(super) fn unexplained(lag: Lag, stats: &Stats) -> Self {
        Self {
            lag,
            delayed: Count { count: 0, capped: stats.waiting != Count::default() },
            ..Self::default()
        }
    }
}

/// Reads the lag of one table. With `is_exact`, it examines every pending message.
pub(super) async fn of_table(
    table: &Table,
    stats: &Stats,
    is_exact: bool,
    memory: &RetryMemory,
) -> Result<TableLag, Error> {
    let Some(backend) = table.backend().filter(|_| pending(stats) > 0) else {
        return Ok(TableLag::unexplained(lag(&*table.admin, stats).await?, stats));
    };

    let window = if stats.waiting.capped { Some(memory.window(table).await) } else { None };
    let near = search(&*backend, stats, if is_exact { u32::MAX } else { FIRST_ROWS }, window).await?;
    let distant = match window {
        Some(window) => Box::pin(memory.distant(table, &*backend, window)).await?,
        None => Distant::default(),
    };

    let age = near.age.max(distant.age).max(stats.oldest_ready_age).unwrap_or_default();
    let has_more_delayed =
        distant.is_partial || distant.examined > distant.delayed + distant.ids.len() as u64;
    Ok(TableLag {
        lag: Lag { age, capped: near.is_partial },
        delayed: Count { count: near.delayed + distant.delayed, capped: near.is_partial || has_more_delayed },
        backing_off: near.backing_off + distant.ids.len() as u64,
        not_due: near.delayed + near.backing_off + distant.examined,
        distant,
    })
}

fn pending(stats: &Stats) -> u64 {
    stats.ready.count + stats.waiting.count
}

/// Examines `rows` messages, and more if they do not determine the lag.
async fn search(
    backend: &dyn Backend,
    stats: &Stats,
    mut rows: u32,
    window: Option<Duration>,
) -> Result<Overdue, Error> {
    let has_blocked = stats.blocked != Count::default();
    let mut overdue = backend.overdue(rows, has_blocked, window).await?;
    while overdue.is_partial
        && let Some(more) = widen(rows, overdue.examined)
    {
        rows = more;
        match backend.overdue(rows, has_blocked, window).await {
            Ok(wider) => overdue = wider,
            Err(error) => {
                tracing::debug!(%error, "cannot examine more messages, so the lag is a lower bound");
                break;
            }
        }
    }
    Ok(overdue)
}
