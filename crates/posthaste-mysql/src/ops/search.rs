//! Bounded scans for operators, in the order of ids.

use std::time::{SystemTime, UNIX_EPOCH};

use mysql_async::Row;
use posthaste::dialect::key_from_bytes;
use posthaste::ops::Entry;
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Source};
use posthaste::{Error, MessageId};
use uuid::Uuid;

use crate::connection::session::{Purpose, first, get, get_uuid};
use crate::error::Failure;
use crate::store::admin::decode_info;
use crate::store::handle::Inner;
use crate::table::value::{Literal, bytes, lane, limit, list, micros, text, time, uuid};

/// Ids are counted this long after their creation, so that their transactions have usually committed.
const COUNT_LAG_MILLIS: i64 = 1_000;

pub(crate) async fn scan(store: &Inner, request: &ScanRequest) -> Result<ScanPage, Error> {
    const OPERATION: &str = "listing";
    let error = |failure| store.error(OPERATION, failure);
    let mut bound = None;
    if !matches!(request.source, Source::Ids(_)) {
        let rows = store
            .run(Purpose::Other, OPERATION, &store.sql.search_bound.bind(&values(request, None)))
            .await?;
        bound = rows.first().map(|row| get_uuid(row, "id")).transpose().map_err(error)?;
    }
    let sql = store.order(OPERATION).await?.bind(&store.sql.search, &values(request, bound));
    let rows = store.run(Purpose::Other, OPERATION, &sql).await?;
    let entries = rows.iter().map(decode_entry).collect::<Result<_, _>>().map_err(error)?;
    Ok(ScanPage::by_id(request, entries, bound))
}

/// The values of `search.sql` and `search_bound.sql`.
pub(crate) fn values(request: &ScanRequest, bound: Option<Uuid>) -> [(&'static str, Literal); 8] {
    let ((index, source), (low, high)) = (source(request), request.id_range(bound));
    [
        ("index", Literal::raw(index.to_owned())),
        ("source", Literal::raw(source)),
        ("conditions", Literal::raw(conditions(request))),
        ("low", uuid(low)),
        ("high", uuid(high)),
        ("start", uuid(request.start_id())),
        ("direction", Literal::raw(if request.descending { "DESC" } else { "ASC" }.to_owned())),
        ("offset", limit(request.rows.saturating_sub(1))),
    ]
}

/// The index to read, and the condition on its leading columns.
fn source(request: &ScanRequest) -> (&'static str, String) {
    match (&request.source, &request.aggregate, &request.idempotency_key) {
        (Source::Pending, ..) => ("idx_status_id", "t.status = 0".to_owned()),
        (Source::Dead, ..) => ("idx_status_id", "t.status = -1".to_owned()),
        (Source::Ids(ids), ..) => {
            ("PRIMARY", format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql()))
        }
        (Source::AggregateIndex, Some(key), _) => {
            let (kind, id) = (text(key.aggregate_type()), text(key.aggregate_id()));
            (
                "posthaste_by_aggregate",
                format!("t.aggregate_type = {} AND t.aggregate_id = {}", kind.as_sql(), id.as_sql()),
            )
        }
        (Source::IdempotencyKeyIndex, _, Some(key)) => ("posthaste_by_idempotency_key", has_key(key)),
        _ => ("PRIMARY", "TRUE".to_owned()),
    }
}

fn conditions(request: &ScanRequest) -> String {
    // An adopted table may use any character set and collation.
    let utf8 = |column: &str| format!("CAST(CONVERT(t.{column} USING utf8mb4) AS BINARY)");
    let equals = |column, value: &str| format!("{} = {}", utf8(column), bytes(value.as_bytes()).as_sql());
    let created = |operator: &str, at: SystemTime| {
        format!(
            "t.created_at {operator} {}",
            time(micros(at.duration_since(UNIX_EPOCH).unwrap_or_default())).as_sql()
        )
    };
    let conditions = [
        Some(if request.only_processed { "t.status = 1" } else { "TRUE" }.to_owned()),
        request.only_failed.then(|| "t.last_error IS NOT NULL".to_owned()),
        request.aggregate.as_ref().map(|key| equals("aggregate_id", key.aggregate_id())),
        request.aggregate.as_ref().map(|key| equals("aggregate_type", key.aggregate_type())),
        request.idempotency_key.as_deref().map(has_key),
        request.event_type_part.as_ref().map(|part| format!("INSTR({}, {}) > 0", utf8("event_type"), bytes(part.as_bytes()).as_sql())),
        request.since.map(|at| created(">=", at)),
        request.until.map(|at| created("<=", at)),
        request.older_than.map(micros).map(|age| {
            format!("t.status <> 0 AND COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {age} MICROSECOND")
        }),
    ];
    conditions.into_iter().flatten().collect::<Vec<_>>().join(" AND ")
}

/// Consumers see a binary key as `0x` and hexadecimal digits, so such a key can be stored in either form.
fn has_key(key: &str) -> String {
    let decode = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
    };
    let binary: Option<Vec<u8>> = key.strip_prefix("0x").and_then(decode);
    format!(
        "t.idempotency_key IN ({})",
        list([key.as_bytes()].into_iter().chain(binary.as_deref()).map(bytes)).as_sql()
    )
}

fn decode_entry(row: &Row) -> Result<Entry, Failure> {
    let binary = |column| get::<Option<Vec<u8>>>(row, column);
    let mut entry = Entry::new(decode_info(row)?, lane(get(row, "lane")?), get(row, "major")?);
    entry.idempotency_key = binary("idempotency_key")?.filter(|key| !key.is_empty()).map(key_from_bytes);
    entry.blocked_by =
        binary("blocked_by")?.and_then(|id| Uuid::from_slice(&id).ok()).map(MessageId::from_stored);
    entry.is_delayed = get(row, "waits")?;
    entry.parks_key = get::<Option<bool>>(row, "parks")?.unwrap_or(false);
    Ok(entry)
}

/// The mark is a time in milliseconds.
pub(crate) async fn count_enqueued(store: &Inner, mark: Option<i64>) -> Result<Enqueued, Error> {
    const OPERATION: &str = "counting";
    let error = |failure| store.error(OPERATION, failure);
    let clock = store.run(Purpose::Other, OPERATION, &store.sql.clock.text()).await?;
    let until = first::<i64>(&clock, "now").map_err(error)? / 1_000 - COUNT_LAG_MILLIS;
    let id_at = |millis: i64| uuid(Uuid::from_u128(u128::try_from(millis).unwrap_or(0) << 80));
    let range = [("low", id_at(mark.unwrap_or(until))), ("high", id_at(until))];
    let rows = store.run(Purpose::Other, OPERATION, &store.sql.count_enqueued.bind(&range)).await?;
    Ok(Enqueued::new(first(&rows, "total").map_err(error)?, until))
}
