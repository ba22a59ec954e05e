//! Lets the lanes of a backlog take turns, on a store for which each scan has a high fixed cost.
//!
//! A page of few lanes is cheaper, but has fewer keys to publish at once. The lanes therefore take turns only while the
//! database limits the rate.

/// What a page of the tail shows about the limit of the rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Evidence {
    /// See [`Fetched::efficient_scan_rows`](crate::Fetched::efficient_scan_rows).
    pub(super) efficient_scan_rows: usize,
    /// The page was mostly filled with admitted, unscheduled records, and more rows follow.
    pub(super) is_dense: bool,
    /// No destination had many records left when the page arrived.
    pub(super) is_awaited: bool,
}

#[derive(Debug, Default)]
pub(super) struct Turns {
    was_dense: bool,
    /// The rows that each scan should read, or 0 if every fetch reads all lanes.
    scan_rows: usize,
}

impl Turns {
    pub(super) fn observe(&mut self, page: Evidence) {
        // Any destination awaits the first page of a backlog.
        let is_limited_by_database = self.was_dense && page.is_dense && page.is_awaited;
        self.scan_rows = if is_limited_by_database { page.efficient_scan_rows } else { 0 };
        self.was_dense = page.is_dense;
    }

    /// How many lanes with a backlog a fetch of `rows` reads, unless that is all `busy_lanes`.
    pub(super) fn lanes_per_fetch(&self, rows: usize, busy_lanes: usize) -> Option<usize> {
        let lanes = rows.checked_div(self.scan_rows)?.max(1);
        (lanes < busy_lanes).then_some(lanes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_take_turns_only_while_destinations_await_each_page_of_a_backlog() {
        let mut turns = Turns::default();
        for (efficient_scan_rows, is_dense, is_awaited, expected) in [
            (128, true, true, None),
            (128, true, true, Some(16)),
            (128, true, false, None),
            (128, true, true, Some(16)),
            (0, true, true, None),
            (16, true, true, None),
            (128, false, true, None),
            (128, true, true, None),
            (4_096, true, true, Some(1)),
        ] {
            turns.observe(Evidence { efficient_scan_rows, is_dense, is_awaited });
            assert_eq!(turns.lanes_per_fetch(2_048, 64), expected);
        }
    }
}
