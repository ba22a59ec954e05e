//! Finds a few scheduled rows without crossing the backlog.

use posthaste::{Error, MessageId};

use crate::connection::{get, get_uuid};
use crate::table::value::{int, limit, list};
use crate::table::{Table, statements};

/// The most rows that a scan may ask for by their ids.
const MAX_ROWS: usize = 1_000;

statements! { struct Sql { scheduled_ids } }

/// The ids of all scheduled rows, or `None` if there are more than [`MAX_ROWS`].
pub(super) async fn few_ids(table: &Table, operation: &str) -> Result<Option<Vec<MessageId>>, Error> {
    let error = |failure| table.error(operation, failure);

    let lanes = table.scan(operation, &table.sql.lane_numbers.text()).await?;
    let lanes = lanes.iter().map(|row| get::<i64>(row, "lane").map(int));
    let lanes = lanes.collect::<Result<Vec<_>, _>>().map_err(error)?;
    // After a restore without the lanes, only a scan finds the rows.
    if lanes.is_empty() {
        return Ok(None);
    }

    let values = [("lanes", list(lanes)), ("limit", limit(MAX_ROWS + 1))];
    let rows = table.scan(operation, &Sql::new(&table.name).scheduled_ids.bind(&values)).await?;
    if rows.len() > MAX_ROWS {
        return Ok(None);
    }
    let ids = rows.iter().map(|row| get_uuid(row, "id").map(MessageId::from_stored));
    ids.collect::<Result<_, _>>().map(Some).map_err(error)
}
