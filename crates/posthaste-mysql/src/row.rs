//! Rows that a read brought, as the page takes them.

use bytes::Bytes;
use mysql_async::Row;
use mysql_async::prelude::FromValue;
use posthaste::dialect::{headers_from_json, key_from_bytes};
use posthaste::{Error, Key, MessageId, Record};
use uuid::Uuid;

use crate::error::Failure;
use crate::large_json::{is_json, mark_truncated};
use crate::page::{Looked, Read, Spot};
use crate::value::{attempts, lane, lossy, position, system_time};

/// A row of rows.sql, neighbours.sql or due.sql, with how many rows were looked at for it.
pub(crate) fn to_looked(mut row: Row) -> Result<Looked, Failure> {
    let looked_at: usize = take(&mut row, 0)?;
    let (created, id): (i64, Vec<u8>) = (take(&mut row, 1)?, take(&mut row, 2)?);
    Ok(Looked { looked_at, read: to_read(row, created, to_uuid(&id)?)? })
}

/// A row of places.sql.
pub(crate) fn to_spot(mut row: Row) -> Result<Spot, Failure> {
    let (scan, created, id): (usize, i64, Vec<u8>) =
        (take(&mut row, 0)?, take(&mut row, 1)?, take(&mut row, 2)?);
    Ok(Spot { scan, position: position(created, to_uuid(&id)?), created_ts: take(&mut row, 3)? })
}

pub(crate) fn to_uuid(id: &[u8]) -> Result<Uuid, Failure> {
    Uuid::from_slice(id).map_err(|_| unreadable(2))
}

/// The columns of record.sql and what is behind them, by their places.
fn to_read(mut row: Row, created: i64, id: Uuid) -> Result<Read, Failure> {
    let status: i64 = take(&mut row, 3)?;
    let since: Option<i64> = take(&mut row, 5)?;
    let is_due: bool = take(&mut row, 6)?;
    let event_type = lossy(take(&mut row, 7)?);
    let (aggregate_type, aggregate_id) =
        (key_from_bytes(take(&mut row, 8)?), key_from_bytes(take(&mut row, 9)?));
    let headers: Option<Vec<u8>> = take(&mut row, 11)?;
    let idempotency_key: Option<Vec<u8>> = take(&mut row, 12)?;
    let tombstone: bool = take(&mut row, 14)?;
    let bytes: Option<usize> = take(&mut row, 15)?;
    let payload: Option<Vec<u8>> = take(&mut row, 16)?;
    let created_ts: i64 = take(&mut row, 17)?;
    let blocker: Option<Vec<u8>> = take(&mut row, 18)?;
    let record = Record {
        id: MessageId::from_stored(id),
        lane: lane(take(&mut row, 4)?),
        position: position(created, id),
        event_type,
        aggregate: Key::new(&aggregate_type, &aggregate_id),
        payload: payload.filter(|_| !tombstone).map(Bytes::from),
        content_type: take::<Option<_>>(&mut row, 10)?.map(lossy),
        headers: headers_from_json(headers.as_deref().unwrap_or(b"{}")),
        // An empty one would make one message of many.
        idempotency_key: idempotency_key.filter(|key| !key.is_empty()).map(key_from_bytes),
        attempts: attempts(take(&mut row, 13)?),
        enqueued_at: system_time(created),
        held_back: false,
    };
    let mut read = Read {
        bytes: if tombstone { 0 } else { bytes.unwrap_or_default() },
        deferred: !tombstone && record.payload.is_none(),
        is_blocked: blocker.is_some(),
        created_ts,
        due: is_due && status == 0,
        since: since.unwrap_or_default(),
        record,
    };
    let lost_payload = !tombstone && bytes == Some(0) && is_json(&row, 16);
    if lost_payload || (headers.is_some_and(|json| json.is_empty()) && is_json(&row, 11)) {
        mark_truncated(&mut read);
    }
    Ok(read)
}

pub(crate) fn take<T: FromValue>(row: &mut Row, place: usize) -> Result<T, Failure> {
    row.take_opt::<T, _>(place).and_then(Result::ok).ok_or_else(|| unreadable(place))
}

fn unreadable(place: usize) -> Failure {
    let text = format!("reading: the database answered with a value in place {place} that cannot be read");
    Failure::Ours(Error::new(posthaste::ErrorKind::Database, text))
}
