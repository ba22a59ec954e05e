//! Message counts for display.

use std::collections::BTreeMap;

use super::lag::TableLag;
use crate::fan_out::Table;
use crate::internal::backend::Backend;
use crate::internal::ops::capped;
use crate::internal::pending::{Entries, PendingIndexes};
use crate::ops::budgets::counts::{FIRST_CAP, MAY_HIDE_OLDEST, SECOND_CAP};
use crate::ops::search::blocked;
use crate::{Count, Error, Stats};

/// Where counting stops, so that its cost does not grow with the table.
#[derive(Debug, Clone, Copy)]
pub struct CountLimit {
    /// No count is larger.
    pub cap: u64,
    /// Smaller counts are exact if a table has at most this many pending messages.
    pub max_rows: u64,
}

/// Counts that go further than those of a reading.
#[derive(Debug, Clone)]
pub struct Recount {
    pub(super) limit: CountLimit,
    /// The statistics and the deliberately delayed messages of each table, by destination.
    pub(super) tables: BTreeMap<Option<String>, (Stats, Count)>,
}

impl CountLimit {
    /// Completes the statistics of a table that were read with a cap. If that fails, they remain lower bounds.
    ///
    /// A store limits the rows that it examines, not the counts. Ready and blocked messages share an index, so a store can
    /// stop before either count has reached the cap. Only then are more messages counted.
    pub(super) async fn complete(self, table: &Table, stats: &mut Stats, seen: &TableLag) {
        if self.max_rows > self.cap
            && let Err(error) = self.count_further(table, stats, seen).await
        {
            tracing::debug!(%error, "cannot count more messages, so the counts are lower bounds");
        }
        self.clamp(stats);
    }

    /// Repeats a count that had a small cap. Also returns the number of deliberately delayed messages.
    pub(super) async fn repeat(self, table: &Table, seen: &TableLag) -> Result<(Stats, Count), Error> {
        let mut stats = table.named(table.admin.stats(Some(FIRST_CAP.min(self.cap))).await)?;
        self.complete(table, &mut stats, seen).await;

        let mut delayed = seen.delayed;
        if delayed.capped
            && !seen.distant.has_more_ids
            && let Some(indexes) = table.backend().as_deref().and_then(Backend::pending_indexes)
            && let Ok(census) =
                indexes.census(Entries { later: self.cap + seen.backing_off + 1, ..Entries::default() }).await
        {
            let later = census.entries.later.saturating_sub(seen.backing_off);
            // If the search saw only retries, the rows beyond it are no evidence of a deliberate delay.
            if delayed.count > 0 || later == 0 {
                delayed = capped(later, false, self.cap);
            }
        }
        Ok((stats, delayed))
    }

    async fn count_further(self, table: &Table, stats: &mut Stats, seen: &TableLag) -> Result<(), Error> {
        let mut rows = self.lacks_pending(stats).then_some(self.max_rows);
        if rows.is_some()
            && let Some(indexes) = table.backend().as_deref().and_then(Backend::pending_indexes)
        {
            rows = Box::pin(self.count_from_indexes(indexes, stats, seen)).await?;
        }
        if self.is_short(stats.dead) {
            rows = rows.max(Some(self.cap));
        }

        if rows.is_some() {
            let again = table.admin.stats(rows).await?;
            stats.oldest_ready_age = again.oldest_ready_age;
            for (own, other) in counts_mut(stats).into_iter().zip(counts(&again)) {
                if !other.capped || other.count > own.count {
                    *own = other;
                }
            }
        }
        Ok(())
    }

    /// Completes the counts that the indexes determine, which is much cheaper than examining every row. Returns how many
    /// rows are still worth examining.
    async fn count_from_indexes(
        self,
        indexes: &dyn PendingIndexes,
        stats: &mut Stats,
        seen: &TableLag,
    ) -> Result<Option<u64>, Error> {
        let limit = self.cap + 1;
        let later = if self.is_short(stats.waiting) { limit } else { 0 };
        let census = indexes.census(Entries { unscheduled: 0, due: limit, later }).await?;
        let due = census.entries.due;
        if later > 0 && (!census.has_blockers || census.entries.later > stats.waiting.count) {
            stats.waiting = capped(census.entries.later, census.has_blockers, self.cap);
        }

        if !census.has_blockers {
            stats.blocked = Count::default();
            if self.is_short(stats.ready) {
                stats.ready = capped(indexes.count_unscheduled(limit).await? + due, false, self.cap);
            }
            return Ok(None);
        }
        if !stats.ready.capped {
            // Only messages that are not due would be added. Too many of them rule out an exact count.
            let is_futile = seen.distant.is_partial || seen.not_due > self.max_rows;
            return Ok((!is_futile || self.is_short(stats.waiting)).then_some(self.max_rows));
        }

        let scheduled = due + census.entries.later;
        if later > 0 && scheduled <= FIRST_CAP.min(self.cap) {
            self.count_behind_blockers(indexes, stats, scheduled).await?;
        }
        if !self.lacks_pending(stats) && stats.blocked.count < MAY_HIDE_OLDEST {
            return Ok(None);
        }

        // A larger table keeps lower bounds, so it is not worth the full effort.
        let may_be_exact = self.max_rows <= SECOND_CAP
            || indexes.count_unscheduled(self.max_rows + 1).await? <= self.max_rows;
        Ok(Some(if may_be_exact { self.max_rows } else { SECOND_CAP }))
    }

    /// Completes the counts of a backlog whose `scheduled` rows were all examined. Any further waiting row is blocked.
    async fn count_behind_blockers(
        self,
        indexes: &dyn PendingIndexes,
        stats: &mut Stats,
        scheduled: u64,
    ) -> Result<(), Error> {
        let blocked = blocked::total(indexes).await?;
        if blocked.capped && blocked.count <= stats.blocked.count {
            return Ok(());
        }

        let waiting = stats.waiting.count.saturating_sub(stats.blocked.count) + blocked.count;
        stats.waiting = Count { count: waiting, ..blocked };
        stats.blocked = blocked;
        if !blocked.capped && self.is_short(stats.ready) {
            let pending = indexes.count_unscheduled(self.cap + 1 + waiting).await? + scheduled;
            stats.ready = capped(pending.saturating_sub(waiting), false, self.cap);
        }
        Ok(())
    }

    fn lacks_pending(self, stats: &Stats) -> bool {
        [stats.ready, stats.waiting, stats.blocked].into_iter().any(|count| self.is_short(count))
    }

    /// Whether counting has stopped before the cap.
    fn is_short(self, count: Count) -> bool {
        count.capped && count.count < self.cap
    }

    pub(super) fn clamp(self, stats: &mut Stats) {
        for count in counts_mut(stats) {
            *count = capped(count.count, count.capped, self.cap);
        }
    }
}

fn counts(stats: &Stats) -> [Count; 4] {
    [stats.ready, stats.waiting, stats.blocked, stats.dead]
}

fn counts_mut(stats: &mut Stats) -> [&mut Count; 4] {
    [&mut stats.ready, &mut stats.waiting, &mut stats.blocked, &mut stats.dead]
}

pub(super) fn has_lower_bounds(stats: &Stats) -> bool {
    counts(stats).iter().any(|count| count.capped)
}
