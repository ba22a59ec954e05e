//! Lists, pauses and resumes destinations.

use std::sync::Arc;

use mysql_async::Row;
use posthaste::{DestinationInfo, Error, unknown_destination};

use crate::connection::{Purpose, get};
use crate::error::Failure;
use crate::table::value::{bytes, duration, int};
use crate::table::{Table, statements};

statements! { struct Sql { destinations, set_paused } }

pub(crate) struct Destinations {
    table: Arc<Table>,
    sql: Sql,
}

impl Destinations {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name) }
    }

    pub(super) async fn list(&self, operation: &str) -> Result<Vec<DestinationInfo>, Error> {
        let rows = self.table.query(Purpose::Other, operation, &self.sql.destinations.text()).await?;
        let destinations = rows.iter().map(decode_destination).collect::<Result<_, _>>();
        destinations.map_err(|failure| self.table.error(operation, failure))
    }

    /// Returns whether the destination's state changed.
    pub(crate) async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let operation = "pausing";
        let values = [("name", bytes(destination.as_bytes())), ("paused", int(u8::from(paused)))];
        let changed =
            self.table.execute(Purpose::Other, operation, &self.sql.set_paused.bind(&values)).await? > 0;
        let known: Vec<_> = self.list(operation).await?.into_iter().map(|it| it.name).collect();
        if !known.iter().any(|name| name == destination) {
            return Err(unknown_destination(destination, &known));
        }
        Ok(changed)
    }
}

fn decode_destination(row: &Row) -> Result<DestinationInfo, Failure> {
    Ok(DestinationInfo {
        name: get(row, "name")?,
        paused_for: get::<Option<i64>>(row, "paused_for")?.map(duration),
        relays: get(row, "relays")?,
        lanes: get(row, "lanes")?,
    })
}
