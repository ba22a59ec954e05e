//! The read path for a backlog or for due rows.
//!
//! `scanner.rs` builds the page in one snapshot, and uses `schedule.rs` to find due and blocking rows. After the
//! snapshot, `uncommitted.rs` finds the rows that it could not see. `gaps.rs` lets a poll skip a lane that has
//! only the rows of a large open transaction.

pub(super) mod commit;
mod gaps;
mod listing;
mod page_loader;
pub(super) mod scanner;
pub(super) mod schedule;
pub(super) mod uncommitted;
pub(super) mod withdrawals;
