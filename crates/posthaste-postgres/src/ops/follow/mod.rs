//! Finds new rows for `posthaste tail`.
//!
//! `cursor.rs` accounts for every position that the sequence issues, and `search.rs` finds the rows of those that are
//! missing.

mod cursor;
mod search;

pub(crate) use cursor::start;

const OPERATION: &str = "reading new messages";
