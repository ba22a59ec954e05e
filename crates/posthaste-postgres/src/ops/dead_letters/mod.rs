//! Redrives, discards and purges dead letters, oldest first and one page per transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use posthaste::internal::maintenance::Deleted;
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

/// Deletes up to `max_rows` messages that were dead-lettered more than `older_than` ago. Skips locked rows.
pub(crate) async fn purge(
    table: &Table,
    waker: &Waker,
    older_than: Duration,
    max_rows: usize,
) -> Result<Deleted, Error> {
    let (operation, action, age) = ("purging", Action::Discard, Some(older_than));
    let (mut deleted, mut next) = (Deleted::default(), Some(i64::MIN));
    while let Some(after) = next.filter(|_| deleted.rows < max_rows) {
        let remaining = max_rows - deleted.rows;
        let mut page;
        (page, next) = read_page(table, operation, after, None, age, PAGE_ROWS.min(remaining)).await?;
        page.truncate(remaining);
        if !page.is_empty() {
            let rows =
                repair::apply(table, waker, operation, action, &ids_and_lanes(&page, action), age).await?;
            deleted += Deleted::out_of(page.len(), usize::try_from(rows).unwrap_or(remaining));
        }
    }
    Ok(deleted)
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
    let (ids, glob): (Option<Vec<_>>, _) = match selection {
        DeadSelection::Ids(ids) => (Some(ids.iter().map(|id| *id.as_uuid()).collect()), None),
        DeadSelection::EventType(glob) => (None, Some(glob)),
        DeadSelection::All => (None, None),
    };
    let max_rows = if let Mode::UpTo(max_rows) = mode { max_rows } else { u64::MAX };
    let (mut changed, mut next) = (0, Some(i64::MIN));
    while let Some(after) = next.filter(|_| changed < max_rows) {
        let mut page;
        (page, next) = read_page(table, operation, after, ids.as_deref(), None, PAGE_ROWS).await?;
        page.retain(|row| glob.is_none_or(|glob| glob.matches(&text(row.get("event_type")))));
        page.truncate(usize::try_from(max_rows - changed).unwrap_or(usize::MAX));
        changed += if mode == Mode::DryRun || page.is_empty() {
            page.len() as u64
        } else {
            repair::apply(table, waker, operation, action, &ids_and_lanes(&page, action), None).await?
        };
    }
    Ok(changed)
}

/// Reads a page of dead letters. Also returns the position after which to continue, unless the page is the last.
async fn read_page(
    table: &Table,
    operation: &str,
    after: i64,
    ids: Option<&[Uuid]>,
    older_than: Option<Duration>,
    max_rows: usize,
) -> Result<(Vec<Row>, Option<i64>), Error> {
    let (size, age) = (limit(max_rows), older_than.map(micros));
    let params: Params<'_> =
        &[(&after, Type::INT8), (&size, Type::INT8), (&ids, Type::UUID_ARRAY), (&age, Type::INT8)];
    let rows = table.query(Purpose::Other, operation, &Sql::new(table.name()).dead_page, params).await?;
    let next = rows.last().filter(|_| rows.len() >= max_rows).map(|row| row.get("seq"));
    Ok((rows, next))
}

/// A page's ids, and the lanes whose revision changes: all for a redrive, otherwise those in which a key is unparked.
fn ids_and_lanes(page: &[Row], action: Action) -> (Vec<Uuid>, Vec<i16>) {
    let changes_revision = |row: &&Row| action == Action::Redrive || row.get("parks_key");
    let lanes: BTreeSet<i16> = page.iter().filter(changes_revision).map(|row| row.get("lane")).collect();
    (page.iter().map(|row| row.get("id")).collect(), Vec::from_iter(lanes))
}
