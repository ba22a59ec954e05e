//! Bounded scans for operators, in the order of positions.

use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Source};
use posthaste::{Error, Key};
use rusqlite::params;

use crate::database::{Database, Step};
use crate::list::{Viewer, locate};
use crate::sql::Sql;
use crate::time::{from_millis, whole_millis};

pub(crate) fn scan(database: &mut Database, request: &ScanRequest) -> Result<ScanPage, Error> {
    database.read("listing messages", |step| {
        let cutoff = request.older_than.map(|age| step.now.minus(age));
        let (positions, edge) = match &request.source {
            Source::Ids(ids) => (locate(step, ids)?, None),
            _ => matches(step, request, cutoff)?,
        };
        let (mut viewer, mut entries) = (Viewer::new(step)?, Vec::new());
        for seq in positions {
            entries.extend(viewer.entry(seq)?);
        }
        if let Some(cutoff) = cutoff.map(from_millis) {
            entries.retain(|entry| entry.info.settled_at.is_some_and(|at| at < cutoff));
        }
        Ok(ScanPage::by_sequence(request, entries, edge))
    })
}

/// The statements that find the edge and the matches. SQLite flattens their subqueries.
pub(crate) fn statements(sql: &Sql, source: &Source, descending: bool) -> [String; 2] {
    let rows = match source {
        Source::Pending => &sql.scan_pending,
        Source::Dead => &sql.scan_dead,
        Source::AggregateIndex => &sql.scan_aggregate,
        Source::IdempotencyKeyIndex => &sql.scan_idempotency_key,
        _ => &sql.scan_all,
    };
    let direction = if descending { "DESC" } else { "ASC" };
    [
        format!("SELECT seq FROM ({rows}) ORDER BY seq {direction} LIMIT 1 OFFSET ?6"),
        format!("SELECT seq FROM ({rows}) WHERE {}", sql.scan_matches),
    ]
}

fn matches(
    step: &Step<'_>,
    request: &ScanRequest,
    cutoff: Option<i64>,
) -> rusqlite::Result<(Vec<i64>, Option<i64>)> {
    let [find_edge, find_matches] = statements(step.sql, &request.source, request.descending);
    let (aggregate, key) = (request.aggregate.as_ref(), &request.idempotency_key);
    let (kind, id) = (aggregate.map(Key::aggregate_type), aggregate.map(Key::aggregate_id));
    let (low, high) = request.sequence_range(None);
    let rows = i64::try_from(request.rows).unwrap_or(i64::MAX);
    let edge = step.first(&find_edge, params![low, high, kind, id, key, rows], |row| row.get(0))?;
    let (low, high) = request.sequence_range(edge);
    let (since, until) = (request.since.map(whole_millis), request.until.map(whole_millis));
    let ScanRequest { event_type_part: part, only_processed, only_failed, .. } = request;
    let params = params![low, high, kind, id, key, part, since, until, only_processed, only_failed, cutoff];
    let positions =
        step.prepare(&find_matches)?.query_map(params, |row| row.get(0))?.collect::<Result<_, _>>()?;
    Ok((positions, edge))
}

pub(crate) fn count_enqueued(database: &mut Database, mark: Option<i64>) -> Result<Enqueued, Error> {
    database.read("counting messages", |step| {
        let last = step.first(&step.sql.last_sequence, [step.sql.table.as_str()], |row| row.get(0))?;
        Ok(Enqueued::from_sequence(mark, last.unwrap_or(0)))
    })
}
