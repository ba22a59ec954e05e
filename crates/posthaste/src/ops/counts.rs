//! Message counts for display.

use crate::{Admin, Count, Error, Stats};

/// Returns statistics whose counts stop at `cap`, and that are exact if at most `max_rows` messages are pending.
///
/// A store limits the rows that it examines, not the counts. Ready and blocked messages share an index, so a store can
/// stop before either count has reached the cap. Only then is it asked again with the larger limit.
///
/// # Errors
/// The store's error.
pub async fn capped_stats(admin: &dyn Admin, cap: u64, max_rows: u64) -> Result<Stats, Error> {
    let mut stats = admin.stats(Some(cap)).await?;
    if [stats.ready, stats.waiting, stats.blocked].iter().any(|count| count.capped && count.count < cap) {
        stats = admin.stats(Some(max_rows)).await?;
    }
    for count in [&mut stats.ready, &mut stats.waiting, &mut stats.blocked, &mut stats.dead] {
        *count = Count { count: count.count.min(cap), capped: count.capped || count.count > cap };
    }
    Ok(stats)
}
