//! Reading pages of pending messages.
//!
//! # Order
//!
//! A row's *position* is its `seq` (on a table without a sequence, its `created_at`) followed by its id; see
//! `table/order.rs`. The relay publishes the rows of a key in position order. A statement takes its positions first and
//! inserts its rows later, and transactions commit in any order. A row can therefore become visible after rows with
//! higher positions, and a read must not let the relay move past it permanently.
//!
//! A scheduled row (delayed, awaiting a retry, or dead and parking its key) blocks the later rows of its key; see
//! `snapshot/schedule.rs`. An operator's change, such as a redrive, increments the lane's revision.
//!
//! A read takes one of two paths. Both load a page's rows in one snapshot.
//!
//! - `pending.rs`, if few rows are pending and none is due. One scan of the ready index finds the rows of all lanes.
//!   That scan has no snapshot, so a second scan checks that no earlier row appeared in the meantime.
//! - `snapshot/`, otherwise. It scans the index lane by lane within the snapshot.
//!
//! # Visibility
//!
//! A scan from the start of a lane finds rows that committed late. Repeating it at every poll is too expensive with a
//! backlog, so the snapshot path can report three more positions:
//!
//! 1. The *horizon* (`watermark.rs`), read before the snapshot: the highest position taken so far. A row up to the
//!    horizon got its position before the relay's pass over the lane began, so every transaction that must precede its
//!    own is visible to that pass. A row after the horizon starts a new pass.
//! 2. The first *uncommitted* row of each scanned range (`snapshot/uncommitted.rs`), found after the snapshot. A pass
//!    never resumes after that row, so it cannot see only the later rows of a transaction.
//! 3. The *watermark* of each lane (`watermark.rs`): no new row can appear at or before it, so later passes start
//!    there.
//!
//! All three assume that no position is taken twice. If the sequence or the clock goes back (`rewind.rs`), or the server
//! changes, the reader changes every lane's revision, and the relay reads the lanes from the start.
//!
//! `reader.rs` runs these steps in order, and `rows/` loads and decodes rows for both paths.

mod pending;
mod reader;
mod rewind;
mod rows;
mod snapshot;
mod watermark;

pub(crate) use reader::Reader;
pub(crate) use rows::large_json::LargeJson;
