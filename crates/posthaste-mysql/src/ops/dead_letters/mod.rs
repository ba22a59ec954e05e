//! Redrives, discards and purges dead letters, one page at a time.

use std::time::Duration;

use mysql_async::Row;
use posthaste::internal::maintenance::Deleted;
use posthaste::internal::ops::{DeadLetterPager, selects_dead};
use posthaste::{DeadSelection, Error, Lane, Mode};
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
    let condition = Literal::raw(is_older_than(older_than));
    let mode = Mode::UpTo(max_rows as u64);
    let pager =
        change_matching(repairer, "purging", &condition, &DeadSelection::All, mode, Change::Purge).await?;
    Ok(Deleted::out_of(pager.tried, usize::try_from(pager.changed).unwrap_or(max_rows)))
}

/// Redrives or discards the selected messages. A dry run only counts them.
pub(crate) async fn apply(
    repairer: &Repairer,
    change: Change,
    selection: &DeadSelection,
    mode: Mode,
) -> Result<u64, Error> {
    let operation = if matches!(change, Change::Redrive) { "redriving" } else { "discarding" };
    let condition = match selection {
        DeadSelection::Ids(ids) => Literal::raw(has_id_in(ids)),
        _ => Literal::raw("TRUE"),
    };
    Ok(change_matching(repairer, operation, &condition, selection, mode, change).await?.changed)
}

/// Changes the matching dead letters, oldest first.
async fn change_matching(
    repairer: &Repairer,
    operation: &str,
    condition: &Literal,
    selection: &DeadSelection,
    mode: Mode,
    change: Change,
) -> Result<DeadLetterPager<Uuid>, Error> {
    let table = &repairer.table;
    let sql = Sql::new(&repairer.table.name).dead_letters;
    let mut pager = DeadLetterPager::new(Uuid::nil(), mode);
    while let Some(after) = pager.after() {
        let values =
            [("after", after_id(after)), ("condition", condition.clone()), ("limit", limit(PAGE_SIZE))];
        let rows = table.query(Purpose::Other, operation, &sql.bind(&values)).await?;
        let page = rows.iter().map(decode).collect::<Result<Vec<_>, _>>();
        let page = page.map_err(|failure| table.error(operation, failure))?;
        let batch = pager.batch(page, PAGE_SIZE, |letter| {
            selects_dead(selection, change.action(), &letter.event_type, &letter.error)
        });
        let batch: Vec<_> = batch.into_iter().map(|(id, letter)| (id, letter.lane)).collect();
        pager.changed += repairer.change_batch(operation, &batch, condition, change).await?;
    }
    Ok(pager)
}

struct DeadLetter {
    lane: Lane,
    event_type: String,
    error: String,
}

fn decode(row: &Row) -> Result<(Uuid, DeadLetter), Failure> {
    let letter = DeadLetter {
        lane: lane(get(row, "lane")?),
        event_type: lossy(get(row, "event_type")?),
        error: get::<Option<_>>(row, "last_error")?.map_or_default(lossy),
    };
    Ok((get_uuid(row, "id")?, letter))
}
