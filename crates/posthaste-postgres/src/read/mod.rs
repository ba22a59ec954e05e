//! Reads pages of pending messages.
//!
//! # Why no message is missed or reordered
//!
//! A message's position is its `seq`, which the `INSERT` draws from a sequence. A scan returns the unscheduled rows of one
//! lane in that order. Three things complicate this.
//!
//! 1. **Transactions do not commit in the order of their positions.** Position 7 can become visible after a scan has
//!    returned 8, so a relay cannot simply continue after the last row that it saw. Each page therefore reports a
//!    *visibility watermark*: a position at or below which every inserting transaction has ended. The relay advances
//!    its cursor only that far, and scans the rest again. `watermark.rs` derives the watermark from the lock table.
//! 2. **A scheduled row blocks the later rows of its key.** Such a row is delayed, awaits a retry, or is dead and parks
//!    its key. A page's rows and their blockers come from one statement, and so from one snapshot: no row can become
//!    scheduled between the two. The search for due rows (`schedule.rs`) uses earlier snapshots, but only proposes
//!    candidates, which that statement checks again.
//! 3. **Rows can appear below the watermark after all.** An operator's change, such as a redrive, increments the lane's
//!    revision in the same transaction. After a failover or a reset of the sequence, `rewind.rs` starts a new epoch,
//!    which changes every revision. When a lane's revision changes, the relay discards its cursor.
//!
//! `reader.rs` runs the statements, `ranges.rs` chooses where each scan starts and how far it reads, and `page.rs`
//! decodes the result. `ctid_cache.rs` keeps each row's physical location for the settle.

mod ctid_cache;
mod page;
mod ranges;
mod reader;
mod rewind;
mod schedule;
mod watermark;

pub(crate) use ctid_cache::CtidCache;
pub(crate) use reader::Reader;
#[cfg(test)]
pub(crate) use {ctid_cache::Ctid, reader::Sql as FetchSql, schedule::Sql as ScheduleSql};
