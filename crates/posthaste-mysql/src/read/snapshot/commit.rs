//! Ends a snapshot. The checks that must follow it share the round trip of its COMMIT.

use crate::connection::{Isolation, ResultSet, Session, missing_result};
use crate::error::Failure;

/// The statement or the result of each check that a read needs.
pub(crate) struct Checks<T> {
    pub(crate) uncommitted: Option<T>,
    pub(crate) rewind: Option<T>,
    pub(crate) withdrawals: Option<T>,
}

/// Commits, and then runs the checks at READ UNCOMMITTED.
pub(crate) async fn commit(
    session: &mut Session,
    statements: Checks<String>,
) -> Result<Checks<ResultSet>, Failure> {
    let checks = [statements.uncommitted, statements.rewind, statements.withdrawals];
    let mut script = vec!["COMMIT"];
    script.extend(checks.iter().flatten().map(String::as_str));
    let level = if script.len() > 1 { Isolation::Uncommitted } else { Isolation::Committed };
    let mut results = session.select(&[(level, &script.join(";"))]).await?.into_iter();

    let [uncommitted, rewind, withdrawals] =
        checks.map(|statement| statement.map(|_| results.next().ok_or_else(missing_result)).transpose());
    Ok(Checks { uncommitted: uncommitted?, rewind: rewind?, withdrawals: withdrawals? })
}
