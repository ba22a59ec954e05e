//! The two cursors that discover a lane's rows: the tail for ready rows, and the search for due rows.

use std::time::{Duration, Instant};

use crate::fetch::{DueCursor, DueProgress};
use crate::record::Position;
use crate::store::Reached;

/// After a pass, the next waits this many times as long as the pass spent on fetches that admitted nothing.
const REST_FACTOR: u32 = 10;
const MAX_REST: Duration = Duration::from_secs(30);

/// Keeps repeated passes over undeliverable rows to a small share of the time.
#[derive(Debug, Default)]
struct Rest {
    wasted: Duration,
    until: Option<Instant>,
}

impl Rest {
    fn record(&mut self, is_first: bool, is_last: bool, wasted: Duration, now: Instant) {
        if is_first {
            *self = Self::default();
        } else {
            self.wasted += wasted;
        }
        if is_last {
            self.until.get_or_insert(now + (self.wasted * REST_FACTOR).min(MAX_REST));
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    /// The next fetch starts a pass.
    #[default]
    Restart,
    Scanning,
    AtEnd,
}

/// What one fetch showed of a lane.
#[derive(Debug, Clone, Copy)]
pub(super) struct Observation {
    pub(super) after: Option<Position>,
    pub(super) reached: Reached,
    pub(super) last_record: Option<Position>,
    pub(super) horizon: Option<Position>,
    /// No more keys can be deferred, so no more keyed rows may be covered.
    pub(super) saturated: bool,
}

/// Reads a lane's ready rows in passes, each starting at the visibility watermark.
///
/// Rows can still commit after the watermark, so a pass of several fetches may miss one. That is harmless up to the
/// *horizon*, the highest position known when the pass began: a row up to there was inserted before the pass, so every
/// transaction that must precede it had committed and is seen. A row beyond the horizon needs a new pass. With an exact
/// watermark, every fetch is a pass of its own.
#[derive(Debug, Default)]
pub(super) struct Tail {
    state: State,
    /// Everything up to here has been seen, and nothing can commit there any more.
    floor: Option<Position>,
    position: Option<Position>,
    covered: Option<Position>,
    highest: Option<Position>,
    /// The watermark and the horizon when this pass began.
    watermark: Option<Position>,
    horizon: Option<Position>,
    /// The fetches that this pass may still spend beyond its horizon: as many as it took to get there, so that the
    /// next horizon is twice as far.
    lookahead: u32,
    found_beyond: bool,
    rest: Rest,
}

impl Tail {
    pub(super) fn floor(&self) -> Option<Position> {
        self.floor
    }

    /// For each row up to here, every ready row that must precede it is settled, buffered or deferred.
    pub(super) fn covered(&self) -> Option<Position> {
        self.covered
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.state == State::AtEnd
    }

    /// Where the next fetch starts. While resting, it only looks for new rows after the last pass.
    pub(super) fn start(&self, now: Instant) -> Option<Position> {
        let restarts = self.state == State::Restart || self.is_at_end() && self.rest.is_over(now);
        if restarts { self.floor } else { self.position }
    }

    pub(super) fn advance(&mut self, seen: &Observation) {
        let Observation { after, reached, last_record, saturated, .. } = *seen;
        let (is_first, is_further) = (after <= self.floor, reached.position > self.highest);
        self.highest =
            self.highest.max(reached.position).max(last_record).max(reached.firm).max(seen.horizon);
        if is_first {
            (self.watermark, self.horizon) = (reached.firm, self.highest);
            (self.lookahead, self.found_beyond) = (0, false);
        }
        if saturated {
            self.horizon = self.covered;
        }
        let scanned = after.max(reached.position);
        let safe = if reached.end { self.horizon } else { scanned.min(self.horizon) };
        self.covered = self.covered.max(safe);
        self.floor = self.floor.max(safe.min(self.watermark));
        self.position = if reached.end && !saturated { safe } else { scanned };

        self.found_beyond |= last_record > self.horizon || reached.end && after > self.horizon;
        self.lookahead = if self.found_beyond {
            self.lookahead.saturating_sub(1)
        } else {
            self.lookahead.saturating_add(1)
        };
        let is_exhausted = is_first && is_further && !reached.end && scanned >= self.horizon;
        let needs_pass = is_exhausted || self.found_beyond && (reached.end || self.lookahead == 0);
        self.state = match (needs_pass && !saturated, reached.end) {
            (true, _) => State::Restart,
            (false, true) => State::AtEnd,
            (false, false) => State::Scanning,
        };
    }

    /// Accounts for the time of a fetch. `is_first`: it started at the floor.
    pub(super) fn pace(&mut self, is_first: bool, wasted: Duration, now: Instant) {
        self.rest.record(is_first, self.is_at_end(), wasted, now);
    }

    pub(super) fn wake(&mut self) {
        self.rest = Rest::default();
    }
}

/// Searches a lane for due rows in passes. Between passes it only looks for rows that have become due since.
#[derive(Debug, Default)]
pub(super) struct DueSearch {
    cursor: Option<DueCursor>,
    is_scanning: bool,
    /// A row that this pass skipped may be deliverable now.
    is_woken: bool,
    rest: Rest,
}

impl DueSearch {
    pub(super) fn is_scanning(&self) -> bool {
        self.is_scanning
    }

    pub(super) fn is_woken(&self) -> bool {
        self.is_woken
    }

    pub(super) fn wake(&mut self) {
        self.is_woken = true;
    }

    pub(super) fn start(&self, now: Instant) -> Option<DueCursor> {
        self.cursor.clone().filter(|_| self.is_scanning || !(self.is_woken || self.rest.is_over(now)))
    }

    pub(super) fn advance(&mut self, is_first: bool, progress: DueProgress, wasted: Duration, now: Instant) {
        self.is_woken &= !is_first;
        self.rest.record(is_first, progress.end, wasted, now);
        (self.cursor, self.is_scanning) = (progress.cursor, !progress.end);
    }
}
