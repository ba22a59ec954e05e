//! Pauses and resumes destinations.

use posthaste::Error;
use posthaste::internal::ops::check_destination;
use tokio_postgres::types::Type;

use crate::connection::{Params, Purpose};
use crate::table::{Table, statements};

statements! { set_paused }

/// Returns whether the state changed.
pub(crate) async fn set_paused(table: &Table, destination: &str, paused: bool) -> Result<bool, Error> {
    let params: Params<'_> = &[(&destination, Type::TEXT), (&paused, Type::BOOL)];
    let rows = table.query(Purpose::Other, "pausing", &Sql::new(table.name()).set_paused, params).await?;
    let known: Vec<String> = rows.iter().map(|row| row.get("name")).collect();
    check_destination(destination, &known)?;
    Ok(rows.iter().any(|row| row.get("changed")))
}
