//! Bounded searches for operators, in the order of ids or of enqueue times.

mod headers;
mod scheduled;
mod time_range;

use std::time::Duration;

use mysql_async::Row;
use posthaste::internal::{ScanPage, ScanRequest, Source};
use posthaste::monitoring::Position;
use posthaste::ops::Entry;
use posthaste::{Error, Key, MessageId};
use uuid::Uuid;

use self::time_range::{created, unix_micros};
use crate::connection::{get, get_uuid};
use crate::error::Failure;
use crate::ops::inspect::{blocked_by, decode_info, idempotency_key, show};
use crate::read::LargeJson;
use crate::table::overflow::{self, Originals};
use crate::table::value::{Literal, bytes, lane, limit, list, micros, null, position, text, uuid};
use crate::table::{OrderCache, Table, statements};

const OPERATION: &str = "listing";

statements! { struct Sql { search, search_bound, search_time_bound } }

pub(crate) async fn scan(
    table: &Table,
    order: &OrderCache,
    large_json: &LargeJson,
    request: &ScanRequest,
) -> Result<ScanPage, Error> {
    let mut request = as_stored(table, request);
    if request.source == Source::Scheduled
        && let Some(ids) = scheduled::few_ids(table, OPERATION).await?
    {
        request.source = Source::Ids(ids);
    }

    let request = &request;
    let error = |failure| table.error(OPERATION, failure);
    let sql = Sql::new(&table.name);
    let is_by_time = request.source == Source::TimeIndex;
    let key = |row: &Row| {
        let time = if is_by_time { get(row, "created")? } else { 0 };
        Ok(position(time, get_uuid(row, "id")?))
    };

    let mut bound = None;
    if !matches!(request.source, Source::Ids(_)) {
        let statement = if is_by_time { &sql.search_time_bound } else { &sql.search_bound };
        let rows = table.scan(OPERATION, &statement.bind(&values(request, None, table.is_branch))).await?;
        bound = rows.first().map(key).transpose().map_err(error)?;
    }

    let sql = order.get(OPERATION).await?.bind(&sql.search, &values(request, bound, table.is_branch));
    let mut entries = Vec::new();
    for row in table.scan(OPERATION, &sql).await? {
        let entry = decode_entry(&row).map_err(error)?;
        let scan_key = key(&row).map_err(error)?;
        let has_headers = headers::are_in(table, request, &row).map_err(error)?;
        let is_match = if let Some(known) = has_headers {
            known
        } else {
            let message = Box::pin(show(table, order, large_json, entry.info.id)).await?;
            message.is_some_and(|message| request.matches_headers(&message.headers))
        };
        if is_match {
            entries.push((scan_key, entry));
        }
    }
    Ok(ScanPage::by_key(request, entries, bound))
}

/// The request with the values that a branch has shortened.
fn as_stored(table: &Table, request: &ScanRequest) -> ScanRequest {
    let mut stored = request.clone();
    if table.is_branch {
        stored.aggregate = request.aggregate.as_ref().map(overflow::stored_key);
        let stored_type = |name: &str| overflow::stored_key(&Key::new(name, "")).aggregate_type().to_owned();
        stored.aggregate_type = request.aggregate_type.as_deref().map(stored_type);
        stored.idempotency_key = request.idempotency_key.as_deref().map(overflow::stored_idempotency_key);
    }
    stored
}

/// The values of `search.sql` and of the statements that find its bound.
pub(crate) fn values(
    request: &ScanRequest,
    bound: Option<Position>,
    is_branch: bool,
) -> [(&'static str, Literal); 10] {
    let (index, source) = source(request);
    let has_headers = !request.headers.is_empty();
    let rows = if has_headers { request.rows.min(headers::MAX_ROWS) } else { request.rows };
    let (range, offset) = if request.source == Source::TimeIndex {
        // The first row can be the bound of the previous step.
        (time_range::condition(request, bound), rows)
    } else {
        let (low, high) = request.id_range(bound.map(|bound| Uuid::from_u128(bound.minor)));
        let range = format!("t.id BETWEEN {} AND {}", uuid(low).as_sql(), uuid(high).as_sql());
        (range, rows.saturating_sub(1))
    };
    let overflow = if is_branch { overflow::header_sql() } else { null() };
    [
        ("index", Literal::raw(index)),
        ("source", Literal::raw(source)),
        ("conditions", Literal::raw(conditions(request, &overflow))),
        ("state", request.pending_state.map_or_else(null, |state| bytes(state.as_bytes()))),
        ("overflow", overflow),
        ("headers", if has_headers { Literal::raw("t.headers") } else { null() }),
        ("range", Literal::raw(range)),
        ("start", uuid(request.start_id())),
        ("direction", Literal::raw(if request.descending { "DESC" } else { "ASC" })),
        ("offset", limit(offset)),
    ]
}

/// The index to read, and the condition on its leading columns.
fn source(request: &ScanRequest) -> (&'static str, String) {
    match (&request.source, &request.aggregate, &request.idempotency_key) {
        // No other index has the scheduled rows in the order of their ids.
        (Source::Pending | Source::Scheduled, ..) => ("idx_status_id", "t.status = 0".to_owned()),
        (Source::Dead, ..) => ("idx_status_id", "t.status = -1".to_owned()),
        (Source::Ids(ids), ..) => ("PRIMARY", has_id_in(ids)),
        (Source::AggregateIndex, Some(key), _) => {
            let kind = text(key.aggregate_type());
            let id = text(key.aggregate_id());
            let condition =
                format!("t.aggregate_type = {} AND t.aggregate_id = {}", kind.as_sql(), id.as_sql());
            ("posthaste_by_aggregate", condition)
        }
        (Source::IdempotencyKeyIndex, _, Some(key)) => ("posthaste_by_idempotency_key", has_key(key)),
        (Source::TimeIndex, ..) => ("posthaste_by_time", "TRUE".to_owned()),
        _ if request.status == Some(1) => ("idx_status_id", "t.status = 1".to_owned()),
        _ => ("PRIMARY", "TRUE".to_owned()),
    }
}

fn conditions(request: &ScanRequest, overflow: &Literal) -> String {
    // An adopted table may use any character set and collation.
    let utf8 = |column: &str| format!("CAST(CONVERT(t.{column} USING utf8mb4) AS BINARY)");
    let equals = |column, value: &str| format!("{} = {}", utf8(column), bytes(value.as_bytes()).as_sql());
    let conditions = [
        Some(request.status.map_or_else(|| "TRUE".to_owned(), |status| format!("t.status = {status}"))),
        request.only_failed.then(|| "t.last_error IS NOT NULL".to_owned()),
        request.aggregate.as_ref().map(|key| equals("aggregate_id", key.aggregate_id())),
        request.aggregate_type.as_deref().map(|name| equals("aggregate_type", name)),
        request.idempotency_key.as_deref().map(has_key),
        request.event_type_part.as_ref().map(|part| {
            // An event type that a branch has shortened may lack the part, so every row with an overflow header
            // matches. The caller checks the whole pattern.
            let part = bytes(part.as_bytes());
            format!(
                "(INSTR({}, {}) > 0 OR {} IS NOT NULL)",
                utf8("event_type"),
                part.as_sql(),
                overflow.as_sql()
            )
        }),
        request.since.map(|at| created(">=", unix_micros(at))),
        request.until.map(|at| created("<=", unix_micros(at))),
        request.older_than.map(|age| format!("t.status <> 0 AND {}", is_older_than(age))),
        headers::hint(&request.headers),
    ];
    conditions.into_iter().flatten().collect::<Vec<_>>().join(" AND ")
}

pub(super) fn has_id_in(ids: &[MessageId]) -> String {
    format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql())
}

pub(super) fn is_older_than(age: Duration) -> String {
    format!("COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {} MICROSECOND", micros(age))
}

/// The condition that a row has this idempotency key. Consumers see a binary key as `0x` and hexadecimal digits, so
/// such a key can be stored in either form.
fn has_key(key: &str) -> String {
    let decode = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
    };
    let binary: Option<Vec<u8>> = key.strip_prefix("0x").and_then(decode);
    let forms = list([key.as_bytes()].into_iter().chain(binary.as_deref()).map(bytes));
    format!("t.idempotency_key IN ({})", forms.as_sql())
}

fn decode_entry(row: &Row) -> Result<Entry, Failure> {
    let mut entry = Entry::new(decode_info(row)?, lane(get(row, "lane")?), get(row, "major")?);
    entry.idempotency_key = idempotency_key(row)?;
    entry.blocked_by = blocked_by(row)?;
    entry.is_delayed = get(row, "waits")?;
    entry.parks_key = get::<Option<bool>>(row, "parks")?.unwrap_or(false);
    if let Some(json) = get::<Option<Vec<u8>>>(row, "overflow")? {
        let originals = Originals::parse(&json);
        originals.restore_info(&mut entry.info);
        originals.restore(&mut entry.idempotency_key);
    }
    Ok(entry)
}
