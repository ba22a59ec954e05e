//! Bounded scans for operators, in position order.

use posthaste::ops::store::{ScanPage, ScanRequest, Source};
use posthaste::{Error, Key};
use rusqlite::params;

use super::inspect::Inspector;
use crate::connection::Session;
use crate::table::time::{from_millis, whole_millis};
use crate::table::{Table, Transaction, statements};

statements! { scan_all, scan_pending, scan_dead, scan_aggregate, scan_idempotency_key, filter }

pub(crate) fn scan(
    table: &Table,
    inspector: &Inspector,
    session: &mut Session,
    request: &ScanRequest,
) -> Result<ScanPage, Error> {
    table.read(session, "listing messages", |tx| {
        let cutoff = request.older_than.map(|age| tx.now.minus(age));
        let (positions, edge) = match &request.source {
            Source::Ids(ids) => (inspector.locate(tx, ids)?, None),
            _ => find_matches(table, tx, request, cutoff)?,
        };
        let (mut loader, mut entries) = (inspector.loader(tx)?, Vec::new());
        for seq in positions {
            entries.extend(loader.entry(seq)?);
        }
        if let Some(cutoff) = cutoff.map(from_millis) {
            entries.retain(|entry| entry.info.settled_at.is_some_and(|at| at < cutoff));
        }
        Ok(ScanPage::by_sequence(request, entries, edge))
    })
}

/// The positions of the matches, and the edge: the first position beyond the rows that one scan may examine.
fn find_matches(
    table: &Table,
    tx: &Transaction<'_>,
    request: &ScanRequest,
    cutoff: Option<i64>,
) -> rusqlite::Result<(Vec<i64>, Option<i64>)> {
    let [find_edge, find_matches] = queries(&Sql::new(table.name()), &request.source, request.descending);
    let (aggregate, key) = (request.aggregate.as_ref(), &request.idempotency_key);
    let (kind, id) = (aggregate.map(Key::aggregate_type), aggregate.map(Key::aggregate_id));
    let (low, high) = request.sequence_range(None);
    let rows = i64::try_from(request.rows).unwrap_or(i64::MAX);
    let edge = tx.first(&find_edge, params![low, high, kind, id, key, rows], |row| row.get(0))?;
    let (low, high) = request.sequence_range(edge);
    let (since, until) = (request.since.map(whole_millis), request.until.map(whole_millis));
    let ScanRequest { event_type_part: part, only_processed, only_failed, .. } = request;
    let values = params![low, high, kind, id, key, part, since, until, only_processed, only_failed, cutoff];
    Ok((tx.all(&find_matches, values, |row| row.get(0))?, edge))
}

/// The queries that find the edge and the matches. SQLite flattens their subqueries.
pub(crate) fn queries(sql: &Sql, source: &Source, descending: bool) -> [String; 2] {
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
        format!("SELECT seq FROM ({rows}) WHERE {}", sql.filter),
    ]
}
