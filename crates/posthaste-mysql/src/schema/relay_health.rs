//! The addition `relay-health`: a column in which relays store their reports.

use std::time::Duration;

use posthaste::Error;
use posthaste::internal::schema::LISTING;

use crate::connection::{Purpose, get};
use crate::schema::catalog::Catalog;
use crate::schema::layout;
use crate::table::Table;

/// Renewals queue behind the request for the lock. Producers do not use the table.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const DUPLICATE_COLUMN: u16 = 1060;

/// The statements that add the column unless it exists.
pub(crate) fn repeatable_sql(table: &Table) -> String {
    layout::unless_column_exists(&table.name, "relay", "report", &add_column_sql(table))
}

pub(super) fn add_column_sql(table: &Table) -> String {
    format!("ALTER TABLE {} ADD COLUMN report MEDIUMBLOB NULL", table.name.qualified("relay"))
}

/// Whether the table of relays has the column, or `None` if that table is missing or hidden from this user.
pub(crate) async fn find_column(table: &Table, catalog: &Catalog) -> Result<Option<bool>, Error> {
    let sql = catalog.columns_sql("relay");
    let columns = table.query(Purpose::Other, LISTING, &sql).await?;
    let exists = columns.iter().any(|row| get::<String>(row, "name").is_ok_and(|name| name == "report"));
    Ok((!columns.is_empty()).then_some(exists))
}

/// Returns `false`, without taking a lock, if the column exists.
pub(crate) async fn add(table: &Table, catalog: &Catalog, timeout: Duration) -> Result<bool, Error> {
    if find_column(table, catalog).await? == Some(true) {
        return Ok(false);
    }
    let added = async {
        let mut session = table.connections.dedicated(timeout, LOCK_TIMEOUT).await?;
        session.query(&add_column_sql(table)).await
    };
    let grants = format!("ALTER on {}", table.name.qualified("relay"));
    match added.await {
        Ok(_) => Ok(true),
        Err(failure) if failure.code() == Some(DUPLICATE_COLUMN) => Ok(false),
        Err(failure) => Err(failure.into_error("adding relay-health", &grants)),
    }
}
