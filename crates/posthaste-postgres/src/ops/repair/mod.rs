//! Changes batches of messages for an operator. Each change wakes the relays in this process.

use std::time::Duration;

use posthaste::internal::history::{may_have_caused, repair_event};
use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};
use posthaste::{Error, Waker};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::{Params, Purpose};
use crate::history;
use crate::table::value::{count, micros, stored_lane};
use crate::table::{Table, statements};

statements! { change_state, redrive, discard, purge_dead, delete_processed, end_backoff, revisions }

pub(crate) async fn repair(
    table: &Table,
    waker: &Waker,
    action: Action,
    targets: &[Target],
) -> Result<u64, Error> {
    let rows = targets.iter().map(|target| (*target.id.as_uuid(), stored_lane(target.lane))).unzip();
    let retries_if_due = targets.iter().all(|target| target.retries_if_due);
    apply(table, waker, "changing messages", action, &rows, None, retries_if_due).await
}

/// Locks the lanes and applies an action to the messages. Returns the number changed. With `older_than`, a discard
/// deletes only messages of that age, and skips locked ones.
pub(super) async fn apply(
    table: &Table,
    waker: &Waker,
    operation: &str,
    action: Action,
    (ids, lanes): &(Vec<Uuid>, Vec<i16>),
    older_than: Option<Duration>,
    retries_if_due: bool,
) -> Result<u64, Error> {
    let sql = Sql::new(table.name());
    let name = action.as_str();
    let age = older_than.map(micros);
    let purge: Params<'_> = &[(ids, Type::UUID_ARRAY), (lanes, Type::INT2_ARRAY), (&age, Type::INT8)];
    let params: Params<'_> = &[
        purge[0].clone(),
        purge[1].clone(),
        (&name, Type::TEXT),
        (&CANCELLED, Type::TEXT),
        (&retries_if_due, Type::BOOL),
    ];
    let (sql, params) = match action {
        Action::Cancel | Action::Retry | Action::Replay => (&sql.change_state, params),
        Action::Redrive => (&sql.redrive, &params[..2]),
        Action::Discard if age.is_some() => (&sql.purge_dead, purge),
        Action::Discard => (&sql.discard, &params[..2]),
        Action::Purge => (&sql.delete_processed, &params[..1]),
        _ => return Err(unsupported(name)),
    };
    let row = match apply_recorded(table, operation, action, params).await? {
        Some(row) => row,
        None => table.query_one(Purpose::Other, operation, sql, params).await?,
    };
    waker.wake();
    Ok(count(row.get(0)) as u64)
}

/// Runs a repair that adds itself to the histories. Returns `None`, and changes nothing, if it cannot be recorded.
async fn apply_recorded(
    table: &Table,
    operation: &str,
    action: Action,
    params: Params<'_>,
) -> Result<Option<Row>, Error> {
    let Some(event) = repair_event(action) else { return Ok(None) };
    if !history::may_write(table).await? {
        return Ok(None);
    }

    let template = if action == Action::Redrive {
        include_str!("redrive.sql")
    } else {
        include_str!("change_state.sql")
    };
    let params = [params, &[(&event, Type::TEXT)]].concat();
    let sql = history::recording(table.name(), template, params.len());
    match table.query_one(Purpose::Other, operation, &sql, &params).await {
        Err(error) if may_have_caused(&error) => Ok(None),
        row => row.map(Some),
    }
}

pub(crate) async fn revisions(table: &Table) -> Result<Vec<i64>, Error> {
    let sql = Sql::new(table.name()).revisions;
    let rows = table.query(Purpose::Other, "reading the revisions", &sql, &[]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

pub(crate) async fn end_backoff(table: &Table, waker: &Waker) -> Result<(), Error> {
    table.query_one(Purpose::Other, "ending backoffs", &Sql::new(table.name()).end_backoff, &[]).await?;
    waker.wake();
    Ok(())
}
