//! What a library guarantees, and how to tell that it has finished.

/// What happens to the rows of handled messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    Kept,
    Deleted,
}

/// The properties of a library.
pub(crate) struct About {
    pub(crate) name: &'static str,
    /// Whether it guarantees that the messages of a key are handled one at a time, in order.
    pub(crate) ordered: bool,
    /// The query that returns true once all messages are finished, if rows are kept; or why they cannot be kept.
    pub(crate) kept: Result<&'static str, &'static str>,
    /// The same if rows are deleted.
    pub(crate) deleted: Result<&'static str, &'static str>,
}

impl About {
    pub(crate) fn done(&self, rows: Rows) -> Result<&'static str, &'static str> {
        match rows {
            Rows::Kept => self.kept,
            Rows::Deleted => self.deleted,
        }
    }
}
