//! The catalog query with which the command-line tool finds outboxes by pattern.

use posthaste::Error;
use posthaste::internal::backend::Listing;
use tokio_postgres::types::Type;

use crate::connection::{Params, Purpose};
use crate::table::Table;
use crate::table::value::text;

pub(super) async fn list_tables(table: &Table, schemas: &str, tables: &str) -> Result<Listing, Error> {
    let own = table.name().schema();
    let params: Params<'_> = &[(&schemas, Type::TEXT), (&tables, Type::TEXT), (&own, Type::TEXT)];
    let sql = table.name().fill(include_str!("discovery.sql"), 0);
    let rows = table.query(Purpose::Other, "finding outboxes", &sql, params).await?;
    let names = rows.iter().map(|row| (text(row.get("schema")), row.get::<_, Option<_>>("name").map(text)));
    Ok((own.to_owned(), names.collect()))
}

/// The description has the server's start time in microseconds, so no two servers share it.
pub(super) async fn locate(table: &Table) -> Result<(String, String), Error> {
    let row =
        table.query_one(Purpose::Other, "identifying the server", include_str!("locate.sql"), &[]).await?;
    Ok((text(row.get(0)), table.name().schema().to_owned()))
}
