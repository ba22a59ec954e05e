//! A cache of rows that scans need not load again. It saves work and never decides admission.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::deferred::Cursor;
use super::span::Span;
use crate::record::{Position, Record};

#[derive(Debug, Default)]
pub(super) struct Exclusions {
    /// Refused unscheduled rows after the watermark, which every pass of the tail would load.
    ready: BTreeSet<Position>,
    /// Refused due rows, which every search would load, by what they wait for.
    due: BTreeMap<Cursor, BTreeSet<Position>>,
}

impl Exclusions {
    /// The number of unscheduled rows and of due rows.
    pub(super) fn len(&self) -> (usize, usize) {
        (self.ready.len(), self.due.values().map(BTreeSet::len).sum())
    }

    pub(super) fn insert(&mut self, record: &Record, waits_for: Cursor) {
        let set = if record.held_back { self.due.entry(waits_for).or_default() } else { &mut self.ready };
        set.insert(record.position);
    }

    pub(super) fn remove(&mut self, position: Position) {
        for set in self.due.values_mut().chain([&mut self.ready]) {
            set.remove(&position);
        }
    }

    pub(super) fn ready_after(&self, after: Option<Position>) -> impl Iterator<Item = Position> {
        self.ready.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).copied()
    }

    pub(super) fn due(&self) -> impl Iterator<Item = Position> {
        self.due.values().flatten().copied()
    }

    pub(super) fn forget_ready(&mut self, span: Span) {
        if !span.is_empty() {
            self.ready
                .extract_if((Bound::Excluded(span.after), Bound::Included(span.last)), |_| true)
                .for_each(drop);
        }
    }

    pub(super) fn has_due(&self, waits_for: Cursor) -> bool {
        self.due.get(&waits_for).is_some_and(|set| !set.is_empty())
    }

    /// Lets the search find up to `limit` due rows again. Returns how many.
    pub(super) fn release_due(&mut self, waits_for: Cursor, limit: usize) -> usize {
        self.due
            .get_mut(&waits_for)
            .map_or(0, |set| std::iter::from_fn(|| set.pop_first()).take(limit).count())
    }
}
