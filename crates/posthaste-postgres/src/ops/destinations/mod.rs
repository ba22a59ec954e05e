//! Pauses and resumes destinations.

use std::sync::Arc;

use posthaste::{Error, unknown_destination};
use tokio_postgres::types::Type;

use crate::connection::{Params, Purpose};
use crate::table::{Table, statements};

statements! { set_paused }

pub(crate) struct Destinations {
    table: Arc<Table>,
    sql: Sql,
}

impl Destinations {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { sql: Sql::new(table.name()), table }
    }

    /// Returns whether the state changed.
    pub(crate) async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let params: Params<'_> = &[(&destination, Type::TEXT), (&paused, Type::BOOL)];
        let rows = self.table.query(Purpose::Other, "pausing", &self.sql.set_paused, params).await?;
        let known: Vec<String> = rows.iter().map(|row| row.get("name")).collect();
        if !known.iter().any(|name| name == destination) {
            return Err(unknown_destination(destination, &known));
        }
        Ok(rows.iter().any(|row| row.get("changed")))
    }
}
