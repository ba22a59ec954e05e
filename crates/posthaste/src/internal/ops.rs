//! The parts of operators' calls that do not depend on the database.

use crate::admin::{Count, State, Stats, unknown_destination};
use crate::error::Error;

/// The state of a row with this value in its `status` column.
pub fn state(status: i64, is_waiting: bool) -> State {
    match status {
        0 if is_waiting => State::Waiting,
        0 => State::Ready,
        1 => State::Processed,
        _ => State::Dead,
    }
}

/// Rejects a destination that is not among the `known` ones.
///
/// # Errors
/// [`unknown_destination`].
pub fn check_destination(name: &str, known: &[String]) -> Result<(), Error> {
    if known.iter().any(|known| known == name) { Ok(()) } else { Err(unknown_destination(name, known)) }
}

/// A count that is limited to `cap`. `is_partial` means that some rows were not examined.
pub fn capped(count: u64, is_partial: bool, cap: u64) -> Count {
    Count { count: count.min(cap), capped: is_partial || count > cap }
}

/// The message counts of [`Stats`], from up to `cap + 1` examined rows of each kind. Each pair is a number of examined
/// rows, and how many of those are blocked. `due` are the scheduled rows that can be delivered.
pub fn message_counts(
    cap: Option<u64>,
    unscheduled: [u64; 2],
    scheduled: [u64; 2],
    due: u64,
    dead: u64,
) -> Stats {
    let ([unscheduled, blocked], [scheduled, scheduled_blocked]) = (unscheduled, scheduled);
    let cap = cap.unwrap_or(u64::MAX);
    let is_partial = unscheduled > cap || scheduled > cap;
    // Only a scheduled or dead row can block others.
    let may_miss_waiting = is_partial && scheduled + dead > 0;
    Stats {
        ready: capped(unscheduled - blocked + due, is_partial, cap),
        waiting: capped(blocked + scheduled - due, may_miss_waiting, cap),
        blocked: capped(blocked + scheduled_blocked, may_miss_waiting, cap),
        dead: capped(dead, false, cap),
        ..Stats::default()
    }
}

/// How many of the oldest rows to examine to count the processed ones.
pub fn rows_to_examine(cap: Option<u64>) -> i64 {
    cap.and_then(|cap| i64::try_from(cap.saturating_mul(3).max(1_000)).ok()).unwrap_or(i64::MAX)
}

/// The count of `processed` messages among `examined` rows.
pub fn processed_count(cap: Option<u64>, processed: i64, examined: i64) -> Count {
    capped(processed.unsigned_abs(), examined >= rows_to_examine(cap), cap.unwrap_or(u64::MAX))
}
