//! The filters of a read or a fetch.

use hashbrown::HashSet;

use crate::fetch::{DueCursor, DueRecords, FetchRequest, Keys, ReadRequest};
use crate::record::{Key, Lane, Position};

/// A read or fetch request, indexed for testing rows against it.
///
/// **Audience:** Posthaste's own crates.
#[derive(Debug)]
#[non_exhaustive]
pub struct Selection<'a> {
    /// The lanes, keys and limits.
    pub read: &'a ReadRequest,
    /// See [`FetchRequest::admitted`].
    pub admitted: &'a [Position],
    /// Whether a due record in the page unblocks later records of its key. True for a fetch.
    pub takes_runs: bool,
    /// See [`FetchRequest::due_after`]. Scans without an element start a new search.
    pub due_after: &'a [Option<DueCursor>],
    /// See [`FetchRequest::wants_horizon`].
    pub wants_horizon: bool,
    /// See [`FetchRequest::may_postpone`].
    pub may_postpone: bool,
    keys: HashSet<&'a Key>,
}

impl<'a> Selection<'a> {
    /// The selection of [`Store::read`](crate::Store::read).
    pub fn read(read: &'a ReadRequest) -> Self {
        let (Keys::Except(keys) | Keys::Only(keys)) = &read.keys;
        let keys = keys.iter().filter(|key| is_ordered(key)).collect();
        Self {
            read,
            admitted: &[],
            takes_runs: false,
            due_after: &[],
            wants_horizon: false,
            may_postpone: false,
            keys,
        }
    }

    /// The selection of [`Store::fetch`](crate::Store::fetch).
    pub fn fetch(request: &'a FetchRequest) -> Self {
        let FetchRequest { read, admitted, due_after, .. } = request;
        let FetchRequest { wants_horizon, may_postpone, .. } = *request;
        Self { admitted, due_after, takes_runs: true, wants_horizon, may_postpone, ..Self::read(read) }
    }

    /// Whether the request excludes this position.
    #[doc(alias = "is_excluded")]
    pub fn is_in_hand(&self, position: Position) -> bool {
        self.read.in_hand.binary_search(&position).is_ok()
    }

    /// Whether the request excludes neither the position nor the key.
    pub fn includes(&self, position: Position, key: &Key) -> bool {
        self.keys.contains(key) == matches!(self.read.keys, Keys::Only(_)) && !self.is_in_hand(position)
    }

    /// Whether the request asks for a due row.
    pub(super) fn includes_due(&self, lane: Lane, position: Position, key: &Key) -> bool {
        self.includes(position, key)
            && self.read.scans.iter().filter(|scan| scan.lane == lane).any(|scan| match scan.due {
                DueRecords::Skip => false,
                DueRecords::UpTo(last) => position <= last || !is_ordered(key),
                DueRecords::All => true,
            })
    }

    /// The number of unscheduled rows to examine at first: a page, plus a margin for skipped rows.
    pub fn lookahead(&self) -> usize {
        self.read.max_rows.saturating_add(self.read.max_rows / 8).saturating_add(64)
    }

    pub(super) fn max_rows(&self) -> usize {
        self.read.max_rows.max(1)
    }

    /// The number of due rows that take precedence over unscheduled rows.
    pub(super) fn due_share(&self) -> usize {
        (self.read.max_rows / 2).max(1)
    }
}

/// Whether a key orders its records, which requires an aggregate id.
pub(super) fn is_ordered(key: &Key) -> bool {
    !key.aggregate_id().is_empty()
}

/// Whether part of a key may be invalid UTF-8 that [`key_from_bytes`](crate::dialect::key_from_bytes) has encoded. The
/// database cannot find such a key by its text.
///
/// **Audience:** Posthaste's own crates.
pub fn may_be_encoded(key: &Key) -> bool {
    key.aggregate_type().starts_with("0x") || key.aggregate_id().starts_with("0x")
}
