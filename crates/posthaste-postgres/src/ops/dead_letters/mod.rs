//! Redrives, discards and purges dead letters, oldest first and one page per transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use posthaste::internal::maintenance::Deleted;
use posthaste::internal::ops::{DeadLetterPager, selects_dead};
use posthaste::ops::Action;
use posthaste::{DeadSelection, Error, Mode, Waker};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use super::repair;
use crate::connection::{Params, Purpose};
use crate::table::value::{limit, micros, text};
use crate::table::{Table, statements};

statements! { dead_page }

const PAGE_ROWS: usize = 1_000;

/// Which dead letters have expired.
#[derive(Clone, Copy)]
pub(crate) struct Age {
    /// The minimum time since they were dead-lettered.
    pub(crate) older_than: Duration,
    /// Whether to keep those that park a key.
    pub(crate) keep_parked: bool,
}

/// Deletes up to `max_rows` expired dead letters. Skips locked rows.
pub(crate) async fn purge(table: &Table, waker: &Waker, age: Age, max_rows: usize) -> Result<Deleted, Error> {
    let mode = Mode::UpTo(max_rows as u64);
    let age = Some(age);
    let pager =
        change_matching(table, waker, "purging", Action::Discard, &DeadSelection::All, mode, age).await?;
    Ok(Deleted::out_of(pager.tried, usize::try_from(pager.changed).unwrap_or(max_rows)))
}

/// Whether [`purge`] would find a dead letter.
pub(crate) async fn has_expired(table: &Table, waker: &Waker, age: Age) -> Result<bool, Error> {
    let all = DeadSelection::All;
    let pager =
        change_matching(table, waker, "purging", Action::Discard, &all, Mode::DryRun, Some(age)).await?;
    Ok(pager.changed > 0)
}

/// Redrives or discards the selected messages. A dry run only counts them.
pub(crate) async fn apply(
    table: &Table,
    waker: &Waker,
    action: Action,
    selection: &DeadSelection,
    mode: Mode,
) -> Result<u64, Error> {
    let operation = if action == Action::Redrive { "redriving" } else { "discarding" };
    Ok(change_matching(table, waker, operation, action, selection, mode, None).await?.changed)
}

async fn change_matching(
    table: &Table,
    waker: &Waker,
    operation: &str,
    action: Action,
    selection: &DeadSelection,
    mode: Mode,
    age: Option<Age>,
) -> Result<DeadLetterPager<i64>, Error> {
    let older_than = age.map(|age| age.older_than);
    let keep_parked = age.is_some_and(|age| age.keep_parked);
    let ids: Option<Vec<_>> = match selection {
        DeadSelection::Ids(ids) => Some(ids.iter().map(|id| *id.as_uuid()).collect()),
        _ => None,
    };
    let takes_every_row =
        action != Action::Redrive && !keep_parked && !matches!(selection, DeadSelection::EventType(_));
    let sql = Sql::new(table.name()).dead_page;
    let age = older_than.map(micros);
    let mut pager = DeadLetterPager::new(i64::MIN, mode);
    while let Some(after) = pager.after() {
        let size = if takes_every_row { PAGE_ROWS.min(pager.remaining()) } else { PAGE_ROWS };
        let params: Params<'_> =
            &[(&after, Type::INT8), (&limit(size), Type::INT8), (&ids, Type::UUID_ARRAY), (&age, Type::INT8)];
        let rows = table.query(Purpose::Other, operation, &sql, params).await?;
        let page = rows.into_iter().map(|row| (row.get("seq"), row)).collect();
        let batch = pager.batch(page, size, |row| {
            !(keep_parked && row.get("parks_key"))
                && selects_dead(selection, action, &text(row.get("event_type")), &text(row.get("last_error")))
        });
        if !batch.is_empty() {
            let targets = ids_and_lanes(&batch, action);
            pager.changed +=
                repair::apply(table, waker, operation, action, &targets, older_than, false).await?;
        }
    }
    Ok(pager)
}

/// A page's ids, and the lanes whose revision changes: all for a redrive, otherwise those in which a key is unparked.
fn ids_and_lanes(page: &[(i64, Row)], action: Action) -> (Vec<Uuid>, Vec<i16>) {
    let rows = || page.iter().map(|(_, row)| row);
    let changes_revision = |row: &&Row| action == Action::Redrive || row.get("parks_key");
    let lanes: BTreeSet<i16> = rows().filter(changes_revision).map(|row| row.get("lane")).collect();
    (rows().map(|row| row.get("id")).collect(), Vec::from_iter(lanes))
}
