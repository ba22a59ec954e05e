//! The lag of an outbox.

use std::time::Duration;

use crate::{Admin, Error, Stats};

/// The threshold of the alert `PosthasteLag`.
pub(super) const MAX_LAG: Duration = Duration::from_mins(1);
/// About this many messages are examined, so that the cost does not grow with the backlog.
const ROWS: u32 = 10_000;

/// How long the oldest undelivered message has been overdue, counted from when it was first due.
///
/// # Errors
/// The store fails.
pub async fn lag(admin: &dyn Admin, stats: &Stats) -> Result<Duration, Error> {
    let is_empty = stats.ready.count + stats.waiting.count == 0;
    let overdue = if is_empty { None } else { admin.oldest_overdue_age(ROWS).await? };
    Ok(overdue.max(stats.oldest_ready_age).unwrap_or_default())
}
