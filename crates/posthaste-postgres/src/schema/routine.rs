//! Classifies installed functions.

use posthaste::dialect::checks::Routine;
use tokio_postgres::Row;

/// Classifies a function by its body. `marker` occurs in versions that follow a rename, and `target` if it was
/// installed for this outbox.
pub(super) fn routine_state(row: &Row, marker: &str, target: &str) -> Routine {
    let body: &str = row.get("body");
    match (body.contains(marker), body.contains(target)) {
        (true, true) => Routine::Current,
        (true, false) => Routine::Moved,
        // Replacing it would drop SECURITY DEFINER and SET clauses.
        (false, true) if row.get("is_customized") => Routine::Current,
        (false, true) => Routine::Outdated,
        (false, false) => Routine::Broken,
    }
}
