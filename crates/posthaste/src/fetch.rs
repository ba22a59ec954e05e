//! The request and result of [`Store::fetch`](crate::Store::fetch).

use std::any::Any;
use std::sync::Arc;

use crate::record::Position;
use crate::store::{Page, ReadRequest};

/// A [`ReadRequest`] that also asks for runs of due records and resumes the search for them.
///
/// **Audience:** store authors.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FetchRequest {
    /// The lanes, keys and limits.
    pub read: ReadRequest,
    /// The scheduled records that the relay has buffered, in ascending order: a subset of [`ReadRequest::in_hand`].
    /// They do not block later records of their keys.
    pub admitted: Vec<Position>,
    /// For each scan, where the search for due records resumes. `None` starts a new search.
    pub due_after: Vec<Option<DueCursor>>,
    /// Whether rows are waiting in these lanes, so that [`Fetched::horizon`] is worth an extra query.
    pub wants_horizon: bool,
}

impl FetchRequest {
    /// A request with no admitted records that starts a new search in every lane.
    pub fn new(read: ReadRequest) -> Self {
        Self { due_after: vec![None; read.scans.len()], admitted: Vec::new(), wants_horizon: false, read }
    }
}

/// The result of a fetch.
///
/// **Audience:** store authors.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Fetched {
    /// The records, and the progress of each scan over unscheduled records.
    pub page: Page,
    /// For each scan, the progress of the search for due records.
    pub due: Vec<DueProgress>,
    /// A position such that every record inserted after this fetch took its snapshot has a higher one. It lets the
    /// relay page through a backlog without a visibility watermark. A store that sets it must also fill in `uncommitted`.
    pub horizon: Option<Position>,
    /// For each scan, a position at or before the first unscheduled record in the scanned range that was inserted but
    /// not yet visible. `None` if there was no such record.
    pub uncommitted: Vec<Option<Position>>,
}

impl Fetched {
    /// A result without a horizon, in which every search for due records is complete.
    pub fn new(page: Page) -> Self {
        Self {
            due: vec![DueProgress::new(None, true); page.reached.len()],
            horizon: None,
            uncommitted: vec![None; page.reached.len()],
            page,
        }
    }
}

/// The progress of the search for due records in one lane.
///
/// **Audience:** store authors.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DueProgress {
    /// Where to resume. Resuming a complete search finds the records that have become due since.
    pub cursor: Option<DueCursor>,
    /// Whether the search has examined every record that is due.
    pub end: bool,
}

impl DueProgress {
    /// A search that stopped at `cursor`.
    pub fn new(cursor: Option<DueCursor>, end: bool) -> Self {
        Self { cursor, end }
    }
}

/// A store's opaque position in its search for due records. The relay passes it back unchanged.
///
/// **Audience:** store authors.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DueCursor(Arc<dyn Any + Send + Sync>);

impl DueCursor {
    /// Wraps the store's state.
    pub fn new(state: impl Any + Send + Sync) -> Self {
        Self(Arc::new(state))
    }

    /// The store's state, or `None` if it has another type.
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.downcast_ref()
    }
}
