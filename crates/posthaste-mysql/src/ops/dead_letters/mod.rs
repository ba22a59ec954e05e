//! Redrives, discards and purges dead letters, one page at a time.

use std::time::Duration;

use mysql_async::Row;
use posthaste::internal::maintenance::Deleted;
use posthaste::{DeadSelection, Error, Glob, Lane, Mode};
use uuid::Uuid;

use crate::connection::{Purpose, get, get_uuid};
use crate::error::Failure;
use crate::ops::repair::{Change, Repairer};
use crate::ops::search::{has_id_in, is_older_than};
use crate::table::statements;
use crate::table::value::{Literal, after_id, lane, limit, lossy};

/// The number of rows in a page, which is also the limit for one transaction.
const PAGE_SIZE: usize = 500;

statements! { struct Sql { dead_letters } }

/// Deletes up to `max_rows` messages that were dead-lettered more than `older_than` ago.
pub(crate) async fn purge(
    repairer: &Repairer,
    older_than: Duration,
    max_rows: usize,
) -> Result<Deleted, Error> {
    let (condition, mode) = (Literal::raw(is_older_than(older_than)), Mode::UpTo(max_rows as u64));
    let (rows, found) = change_matching(repairer, "purging", &condition, None, mode, Change::Purge).await?;
    Ok(Deleted::out_of(found, usize::try_from(rows).unwrap_or(max_rows)))
}

/// Redrives or discards the selected messages. A dry run only counts them.
pub(crate) async fn apply(
    repairer: &Repairer,
    change: Change,
    selection: &DeadSelection,
    mode: Mode,
) -> Result<u64, Error> {
    let operation = if matches!(change, Change::Redrive) { "redriving" } else { "discarding" };
    let (condition, glob) = match selection {
        DeadSelection::Ids(ids) => (Literal::raw(has_id_in(ids)), None),
        DeadSelection::EventType(glob) => (Literal::raw("TRUE"), Some(glob)),
        DeadSelection::All => (Literal::raw("TRUE"), None),
    };
    Ok(change_matching(repairer, operation, &condition, glob, mode, change).await?.0)
}

/// Changes the matching dead letters, oldest first. Returns how many were changed, and how many were tried.
async fn change_matching(
    repairer: &Repairer,
    operation: &str,
    condition: &Literal,
    glob: Option<&Glob>,
    mode: Mode,
    change: Change,
) -> Result<(u64, usize), Error> {
    let (table, sql) = (&repairer.table, Sql::new(&repairer.table.name).dead_letters);
    let max_rows = if let Mode::UpTo(max_rows) = mode { max_rows } else { u64::MAX };
    let (mut changed, mut tried, mut next) = (0, 0, Some(Uuid::nil()));
    while let Some(after) = next.filter(|_| changed < max_rows) {
        let values =
            [("after", after_id(after)), ("condition", condition.clone()), ("limit", limit(PAGE_SIZE))];
        let rows = table.query(Purpose::Other, operation, &sql.bind(&values)).await?;
        let page = rows.iter().map(decode).collect::<Result<Vec<_>, _>>();
        let mut page = page.map_err(|failure| table.error(operation, failure))?;
        next = page.last().map(|(id, ..)| *id).filter(|_| rows.len() == PAGE_SIZE);
        page.retain(|(.., event_type)| glob.is_none_or(|glob| glob.matches(event_type)));
        let remaining = usize::try_from(max_rows - changed).unwrap_or(usize::MAX);
        let batch: Vec<_> = page.iter().take(remaining).map(|(id, lane, _)| (*id, *lane)).collect();
        if batch.len() < page.len() {
            // Another session may change some of these rows, so continue after the last one tried.
            next = batch.last().map(|(id, _)| *id);
        }
        tried += batch.len();
        changed += match mode {
            Mode::DryRun => batch.len() as u64,
            Mode::UpTo(_) => repairer.change_batch(operation, &batch, condition, change).await?,
        };
    }
    Ok((changed, tried))
}

fn decode(row: &Row) -> Result<(Uuid, Lane, String), Failure> {
    Ok((get_uuid(row, "id")?, lane(get(row, "lane")?), lossy(get(row, "event_type")?)))
}
