//! The addition `relay-health`: a column in which relays store their reports.

use posthaste::Error;
use posthaste::dialect::PostgresTable;
use posthaste::internal::schema::LISTING;
use tokio_postgres::types::Type;

use crate::connection::Purpose;
use crate::error::Failure;
use crate::table::Table;

const HAS_COLUMN: &str =
    "SELECT FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'report'";
/// Lease renewals wait while the lock is requested. Producers do not use the table.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '500ms'";

pub(crate) fn sql(table: &PostgresTable) -> String {
    format!("ALTER TABLE {} ADD COLUMN IF NOT EXISTS report text;\n", table.qualified("relay"))
}

pub(super) async fn is_applied(table: &Table) -> Result<bool, Error> {
    let relays = table.name().qualified("relay");
    Ok(!table.query(Purpose::Other, LISTING, HAS_COLUMN, &[(&relays, Type::TEXT)]).await?.is_empty())
}

/// Returns `false`, without taking a lock, if the column exists. The inner error is the server's rejection, such as a
/// lock timeout. The outer one is a failure to reach the server.
pub(super) async fn apply(table: &Table) -> Result<Result<bool, Error>, Error> {
    if is_applied(table).await? {
        return Ok(Ok(false));
    }
    let operation = "adding relay-health";
    let session = table.session(Purpose::Other, operation).await?;
    // Statements that are sent together are one transaction.
    let sql = format!("{LOCK_TIMEOUT}; {}", sql(table.name()));
    let added = session.within(session.client().batch_execute(&sql)).await;
    let Err(failure) = session.finish(added) else { return Ok(Ok(true)) };
    let is_rejection = matches!(&failure, Failure::Driver(error) if error.code().is_some());
    let error = failure.into_error(operation, &format!("ownership of {}", table.name().qualified("relay")));
    if is_rejection { Ok(Err(error)) } else { Err(error) }
}
