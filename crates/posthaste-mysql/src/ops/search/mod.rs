//! Bounded searches for operators, in id order.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mysql_async::Row;
use posthaste::ops::Entry;
use posthaste::ops::store::{ScanPage, ScanRequest, Source};
use posthaste::{Error, MessageId};
use uuid::Uuid;

use crate::connection::{get, get_uuid};
use crate::error::Failure;
use crate::ops::inspect::{blocked_by, decode_info, idempotency_key};
use crate::table::overflow::{self, Originals};
use crate::table::value::{Literal, bytes, lane, limit, list, micros, null, text, time, uuid};
use crate::table::{OrderCache, Table, statements};

const OPERATION: &str = "listing";

statements! { struct Sql { search, search_bound } }

pub(crate) async fn scan(
    table: &Table,
    order: &OrderCache,
    request: &ScanRequest,
) -> Result<ScanPage, Error> {
    let mut stored = request.clone();
    if table.is_branch {
        stored.aggregate = request.aggregate.as_ref().map(overflow::stored_key);
        stored.idempotency_key = request.idempotency_key.as_deref().map(overflow::stored_idempotency_key);
    }
    let request = &stored;

    let error = |failure| table.error(OPERATION, failure);
    let (sql, mut bound) = (Sql::new(&table.name), None);
    if !matches!(request.source, Source::Ids(_)) {
        let rows =
            table.scan(OPERATION, &sql.search_bound.bind(&values(request, None, table.is_branch))).await?;
        bound = rows.first().map(|row| get_uuid(row, "id")).transpose().map_err(error)?;
    }
    let sql = order.get(OPERATION).await?.bind(&sql.search, &values(request, bound, table.is_branch));
    let rows = table.scan(OPERATION, &sql).await?;
    let entries = rows.iter().map(decode_entry).collect::<Result<_, _>>().map_err(error)?;
    Ok(ScanPage::by_id(request, entries, bound))
}

/// The values of `search.sql` and `search_bound.sql`.
pub(crate) fn values(
    request: &ScanRequest,
    bound: Option<Uuid>,
    is_branch: bool,
) -> [(&'static str, Literal); 9] {
    let ((index, source), (low, high)) = (source(request), request.id_range(bound));
    let overflow = if is_branch { overflow::header_sql() } else { null() };
    [
        ("index", Literal::raw(index)),
        ("source", Literal::raw(source)),
        ("conditions", Literal::raw(conditions(request, &overflow))),
        ("overflow", overflow),
        ("low", uuid(low)),
        ("high", uuid(high)),
        ("start", uuid(request.start_id())),
        ("direction", Literal::raw(if request.descending { "DESC" } else { "ASC" })),
        ("offset", limit(request.rows.saturating_sub(1))),
    ]
}

/// The index to read, and the condition on its leading columns.
fn source(request: &ScanRequest) -> (&'static str, String) {
    match (&request.source, &request.aggregate, &request.idempotency_key) {
        (Source::Pending, ..) => ("idx_status_id", "t.status = 0".to_owned()),
        (Source::Dead, ..) => ("idx_status_id", "t.status = -1".to_owned()),
        (Source::Ids(ids), ..) => ("PRIMARY", has_id_in(ids)),
        (Source::AggregateIndex, Some(key), _) => {
            let (kind, id) = (text(key.aggregate_type()), text(key.aggregate_id()));
            let condition =
                format!("t.aggregate_type = {} AND t.aggregate_id = {}", kind.as_sql(), id.as_sql());
            ("posthaste_by_aggregate", condition)
        }
        (Source::IdempotencyKeyIndex, _, Some(key)) => ("posthaste_by_idempotency_key", has_key(key)),
        _ => ("PRIMARY", "TRUE".to_owned()),
    }
}

fn conditions(request: &ScanRequest, overflow: &Literal) -> String {
    // An adopted table may use any character set and collation.
    let utf8 = |column: &str| format!("CAST(CONVERT(t.{column} USING utf8mb4) AS BINARY)");
    let equals = |column, value: &str| format!("{} = {}", utf8(column), bytes(value.as_bytes()).as_sql());
    let created = |operator: &str, at: SystemTime| {
        let at = time(micros(at.duration_since(UNIX_EPOCH).unwrap_or_default()));
        format!("t.created_at {operator} {}", at.as_sql())
    };
    let conditions = [
        Some(if request.only_processed { "t.status = 1" } else { "TRUE" }.to_owned()),
        request.only_failed.then(|| "t.last_error IS NOT NULL".to_owned()),
        request.aggregate.as_ref().map(|key| equals("aggregate_id", key.aggregate_id())),
        request.aggregate.as_ref().map(|key| equals("aggregate_type", key.aggregate_type())),
        request.idempotency_key.as_deref().map(has_key),
        request.event_type_part.as_ref().map(|part| {
            // A stand-in may lack the part. The caller matches the whole pattern.
            let part = bytes(part.as_bytes());
            format!(
                "(INSTR({}, {}) > 0 OR {} IS NOT NULL)",
                utf8("event_type"),
                part.as_sql(),
                overflow.as_sql()
            )
        }),
        request.since.map(|at| created(">=", at)),
        request.until.map(|at| created("<=", at)),
        request.older_than.map(|age| format!("t.status <> 0 AND {}", is_older_than(age))),
    ];
    conditions.into_iter().flatten().collect::<Vec<_>>().join(" AND ")
}

pub(super) fn has_id_in(ids: &[MessageId]) -> String {
    format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql())
}

pub(super) fn is_older_than(age: Duration) -> String {
    format!("COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {} MICROSECOND", micros(age))
}

/// Consumers see a binary key as `0x` and hexadecimal digits, so such a key can be stored in either form.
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
