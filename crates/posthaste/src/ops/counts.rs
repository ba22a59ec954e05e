//! Message counts for display.

use crate::fan_out::Table;
use crate::{Count, Error, Stats};

/// Where counting stops, so that its cost does not grow with the table.
#[derive(Debug, Clone, Copy)]
pub struct CountLimit {
    /// No count is larger.
    pub cap: u64,
    /// Smaller counts are exact if a table has at most this many pending messages.
    pub max_rows: u64,
}

impl CountLimit {
    /// Completes the statistics of a table that were read with the cap.
    ///
    /// A store limits the rows that it examines, not the counts. Ready and blocked messages share an index, so a store can
    /// stop before either count has reached the cap. Only then is it asked again with the larger limit.
    pub(super) async fn complete(self, table: &Table, stats: &mut Stats) -> Result<(), Error> {
        let stopped_early = |count: &Count| count.capped && count.count < self.cap;
        if self.max_rows > self.cap && [stats.ready, stats.waiting, stats.blocked].iter().any(stopped_early) {
            let again = table.named(table.admin.stats(Some(self.max_rows)).await)?;
            // The store's own list includes pseudo-destinations.
            *stats = Stats { destinations: std::mem::take(&mut stats.destinations), ..again };
        }
        self.clamp(stats);
        Ok(())
    }

    pub(super) fn clamp(self, stats: &mut Stats) {
        for count in [&mut stats.ready, &mut stats.waiting, &mut stats.blocked, &mut stats.dead] {
            *count =
                Count { count: count.count.min(self.cap), capped: count.capped || count.count > self.cap };
        }
    }
}
