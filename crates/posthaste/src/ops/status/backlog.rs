//! The size of a backlog, which shows the progress of a drain beyond the cap of the other counts.

use super::lag::TableLag;
use crate::internal::pending::{Entries, LaneSpan, PendingIndexes};
use crate::ops::budgets::counts::{MAX_COUNTED, MIN_LANE_SAMPLE, SAMPLE_ROWS};
use crate::{Error, Stats};

/// The pending messages, except those that are delayed on purpose and not yet due.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Backlog {
    /// Their number.
    pub count: u64,
    /// Whether it is a lower bound.
    pub capped: bool,
    /// Whether it is extrapolated from a sample.
    pub is_estimate: bool,
}

impl Backlog {
    /// What the statistics of a table show.
    pub(super) fn of(stats: &Stats, seen: &TableLag) -> Self {
        let waiting = stats
            .waiting
            .count
            .saturating_sub(seen.delayed.count)
            .max(seen.backing_off.min(stats.waiting.count));
        Self {
            count: stats.ready.count + waiting,
            capped: stats.ready.capped || stats.waiting.capped,
            is_estimate: false,
        }
    }

    /// Counts or estimates it from the indexes alone.
    pub(super) async fn measure(indexes: &dyn PendingIndexes, seen: &TableLag) -> Result<Self, Error> {
        let limit = MAX_COUNTED + 1;
        let census = indexes.census(Entries { unscheduled: limit, due: limit, later: 0 }).await?;
        let Entries { unscheduled, due, .. } = census.entries;

        let mut estimate = None;
        if unscheduled == limit {
            let rows = (SAMPLE_ROWS / u32::from(census.lanes.max(1))).max(MIN_LANE_SAMPLE);
            let spans = indexes.lane_spans(rows).await.ok();
            estimate = spans.and_then(|spans| spans.iter().map(|span| extrapolate(span, rows)).sum());
        }

        let has_more_retries =
            seen.distant.has_more_ids || (seen.lag.capped && seen.backing_off >= MAX_COUNTED);
        Ok(Self {
            count: estimate.unwrap_or(0).max(unscheduled.min(MAX_COUNTED))
                + due.min(MAX_COUNTED)
                + seen.backing_off,
            capped: due == limit || has_more_retries || (unscheduled == limit && estimate.is_none()),
            is_estimate: estimate.is_some(),
        })
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            capped: self.capped || other.capped,
            is_estimate: self.is_estimate || other.is_estimate,
        }
    }
}

/// Assumes that the rest of a lane is as dense as its sample. The rows before the sample are often those of stuck keys.
fn extrapolate(span: &LaneSpan, sample_rows: u32) -> Option<u64> {
    let sample_rows = u64::from(sample_rows);
    // As many rows precede the sample as it has, and one more ends it.
    let rows_seen = 2 * sample_rows + 1;

    let positions_in_sample = span.sample_end.abs_diff(span.sample_start);
    let positions_in_rest = span.last.abs_diff(span.sample_end);
    let rows_in_rest = positions_in_rest.checked_mul(sample_rows)?.checked_div(positions_in_sample)?;
    Some(rows_seen + rows_in_rest)
}
