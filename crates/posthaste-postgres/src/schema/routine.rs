//! Classifies installed functions.

use posthaste::internal::schema::Routine;
use tokio_postgres::Row;

/// Classifies a function by its body. The body contains `marker` if the function keeps working after the outbox is
/// renamed, and `target` if the function was installed for this outbox.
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
