//! The catalog query with which the command-line tool finds outboxes by pattern.

use mysql_async::prelude::Queryable;
use posthaste::Error;
use posthaste::internal::backend::Listing;
use uuid::Uuid;

use crate::connection::{Purpose, first, get};
use crate::error::Failure;
use crate::table::value::text;
use crate::table::{Table, statements};

const OPERATION: &str = "finding outboxes";

statements! { struct Sql { discovery, locate, take_probe_lock, sees_probe_lock } }

pub(super) async fn list_tables(table: &Table, databases: &str, tables: &str) -> Result<Listing, Error> {
    let values = [("databases", text(databases)), ("tables", text(tables)), ("own", text(&table.database))];
    let sql = Sql::new(&table.name).discovery.bind(&values);
    let rows = table.query(Purpose::Other, OPERATION, &sql).await?;

    let names: Result<_, Failure> = rows.iter().map(|row| Ok((get(row, "db")?, get(row, "name")?))).collect();
    let names = names.map_err(|failure| table.error(OPERATION, failure))?;
    Ok((table.database.clone(), names))
}

/// One connection takes a lock with a random name, and the other looks for that lock.
pub(super) async fn shares_server_with(table: &Table, other: &Table) -> Result<bool, Error> {
    let operation = "comparing servers";
    let error = |failure| table.error(operation, failure);
    let sql = Sql::new(&table.name);
    let name = [("name", text(&format!("posthaste:probe:{}", Uuid::new_v4())))];

    // Both stores may share a pool that has only one connection to spare.
    let mut holder = table.connections.client().await.map_err(error)?;
    holder.query_drop(sql.take_probe_lock.bind(&name)).await.map_err(|cause| error(cause.into()))?;
    let rows = other.query(Purpose::Other, operation, &sql.sees_probe_lock.bind(&name)).await;
    let _ = holder.disconnect().await;
    first(&rows?, "is_held").map_err(error)
}

pub(super) async fn locate(table: &Table) -> Result<(String, String), Error> {
    let operation = "identifying the server";
    let sql = Sql::new(&table.name).locate.bind(&[]);
    let rows = table.query(Purpose::Other, operation, &sql).await?;

    let server: Result<String, Failure> = rows.iter().map(|row| get::<String>(row, "server")).collect();
    let server = server.map_err(|failure| table.error(operation, failure))?;
    Ok((server, table.database.clone()))
}
