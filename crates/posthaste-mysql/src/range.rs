//! Ranges of positions as SQL conditions on the row `t`.

use posthaste::Position;

use crate::connection::{Answer, first};
use crate::error::Failure;
use crate::value::{Literal, bytes, time};

/// The highest position before the time that clock.sql returned.
pub(crate) fn horizon(clock: &Answer) -> Result<Position, Failure> {
    Ok(Position { major: first::<i64>(&clock.rows, "now")? - 1, minor: u128::MAX })
}

/// The condition that a row is after one position and not after another, in the form that the range optimizer turns
/// into a seek on both `created_at` and `id`.
pub(crate) fn between(after: Option<Position>, until: Option<Position>) -> Literal {
    let bound = |position: Position, by_time: &str, by_id: &str| {
        let (at, id) = (stored(position.major)?, bytes(&position.minor.to_be_bytes()));
        let (at, id) = (at.as_sql(), id.as_sql());
        // Time 0 stands for the date 0000-00-00.
        let at = if position.major == 0 { "'0000-00-00 00:00:00'" } else { at };
        Some(format!("(t.created_at {by_time} {at} OR (t.created_at = {at} AND t.id {by_id} {id}))"))
    };
    let lower = match after {
        Some(after) if after.major >= 0 => bound(after, ">", ">").unwrap_or_else(|| "FALSE".to_owned()),
        _ => "TRUE".to_owned(),
    };
    let upper = match until {
        Some(until) if until.major < 0 || Some(until) <= after => "FALSE".to_owned(),
        _ => until.and_then(|until| bound(until, "<", "<=")).unwrap_or_else(|| "TRUE".to_owned()),
    };
    Literal::made(format!("{lower} AND {upper}"))
}

/// A time that the column can hold; every stored one is earlier than what it cannot.
fn stored(micros: i64) -> Option<Literal> {
    /// The end of TIMESTAMP on all servers but the newest, which none of them comes near to.
    const LATEST: i64 = 2_147_483_647_999_999;
    (micros <= LATEST).then(|| time(micros))
}
