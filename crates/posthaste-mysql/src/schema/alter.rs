//! Changes a message table that may be in use.

use crate::connection::Session;
use crate::error::Failure;
use crate::table::Table;

/// The algorithms of `ALTER TABLE`, least disruptive first.
const ALGORITHMS: [&str; 3] = ["ALGORITHM=INSTANT", "ALGORITHM=INPLACE, LOCK=NONE", "ALGORITHM=COPY"];

/// Applies one change with the least disruptive algorithm that the server accepts. Warns before it copies the
/// table.
pub(super) async fn alter(table: &Table, session: &mut Session, change: &str) -> Result<(), Failure> {
    for algorithm in ALGORITHMS {
        let statement = format!("ALTER TABLE {} {change}, {algorithm}", table.name);
        if algorithm == ALGORITHMS[2] {
            tracing::warn!(statement, "this copies the whole table; producers wait until it is done");
        } else {
            tracing::info!(statement, "changing the outbox table");
        }
        match session.query(&statement).await {
            // 1845, 1846: the algorithm is not supported; 1221: not for this statement.
            Err(failure)
                if algorithm != ALGORITHMS[2] && matches!(failure.code(), Some(1845 | 1846 | 1221)) => {}
            // 1060, 1061: an interrupted migration has already added the column or index.
            Err(failure) if matches!(failure.code(), Some(1060 | 1061)) => return Ok(()),
            other => return other.map(drop),
        }
    }
    Ok(())
}
