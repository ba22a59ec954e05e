//! Describes rows by their statuses.

use std::fmt;

/// A message lists at most this many statuses.
const MAX_LISTED: usize = 5;
/// The advice for a custom status. A wrong `--sent-value` would keep new rows from being published.
pub(super) const ADD_SENT_VALUE: &str = "if only sent rows get such a status, and no INSERT does, repeat the adoption with a further --sent-value for it";

/// The number of rows with each status, most frequent first. NULL has no text.
#[derive(Default)]
pub(super) struct StatusCounts(pub(super) Vec<(Option<String>, u64)>);

impl StatusCounts {
    pub(super) fn rows(&self) -> u64 {
        self.0.iter().map(|(_, rows)| rows).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether both have a status in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        other.0.iter().any(|(status, _)| self.has(status.as_deref()))
    }

    /// Whether it has every status of `other`.
    pub(super) fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|(status, _)| self.has(status.as_deref()))
    }

    fn has(&self, status: Option<&str>) -> bool {
        self.0.iter().any(|(known, _)| known.as_deref() == status)
    }
}

impl fmt::Display for StatusCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |(status, rows): &(Option<String>, u64)| match status {
            Some(status) => format!("{rows} with {status:?}"),
            None => format!("{rows} with NULL"),
        };
        let listed: Vec<_> = self.0.iter().take(MAX_LISTED).map(describe).collect();
        let others = if self.0.len() > MAX_LISTED { ", and others" } else { "" };
        write!(f, "{}{others}", listed.join(", "))
    }
}
