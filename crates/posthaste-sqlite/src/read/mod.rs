//! Reading pending messages for the relay.
//!
//! # Why order holds
//!
//! A message's position is its `seq`. SQLite has one writer at a time, so positions are assigned in commit order: once
//! a snapshot shows a position, no row can appear before it. Each read uses one snapshot, so the last position that it
//! reaches is also its visibility watermark.
//!
//! A row with a `next_attempt_at` is *scheduled*: it is delayed, awaits a retry, or is dead and parks its key. It blocks
//! the later rows of its key. `reader` scans the unscheduled rows in position order, and looks up each key's blockers
//! in the same snapshot. `schedule` scans the indexes of scheduled rows, for blockers and for rows that are due.
//!
//! Two events can put a publishable row before the relay's cursor. Both change the revision that every read returns,
//! which makes the relay rescan the lane. An operator's change, such as a redrive, increments the stored revision.
//! Positions that are reused, for example after a restore, are detected by `rewind`.

mod reader;
mod rewind;
mod schedule;

pub(crate) use reader::Reader;
