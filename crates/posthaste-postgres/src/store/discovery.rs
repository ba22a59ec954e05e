//! The catalog query with which the command-line tool finds outboxes by pattern.

use posthaste::Error;
use tokio_postgres::types::Type;

use super::PostgresStore;
use crate::connection::{Params, Purpose};
use crate::table::value::text;

impl PostgresStore {
    /// Returns the store's own schema, and the schemas and tables whose names match the two regular expressions.
    ///
    /// A schema is listed as `(schema, None)`, and a table as `(schema, Some(table))`. The store's own schema always
    /// matches. System schemas and partitions are omitted.
    #[doc(hidden)]
    pub async fn list_tables(
        &self,
        schemas: &str,
        tables: &str,
    ) -> Result<(String, Vec<(String, Option<String>)>), Error> {
        let table = self.table().await?;
        let own = table.name().schema();
        let params: Params<'_> = &[(&schemas, Type::TEXT), (&tables, Type::TEXT), (&own, Type::TEXT)];
        let sql = table.name().fill(include_str!("discovery.sql"), 0);
        let rows = table.query(Purpose::Other, "finding outboxes", &sql, params).await?;
        let names = rows.iter().map(|row| (text(row.get(0)), row.get::<_, Option<_>>(1).map(text)));
        Ok((own.to_owned(), names.collect()))
    }

    /// Returns an identifier of the running server and the database, and the store's schema. The identifier does not
    /// depend on the address through which the server is reached.
    #[doc(hidden)]
    pub async fn locate(&self) -> Result<(String, String), Error> {
        let table = self.table().await?;
        let row = table
            .query_one(Purpose::Other, "identifying the server", include_str!("locate.sql"), &[])
            .await?;
        Ok((text(row.get(0)), table.name().schema().to_owned()))
    }
}
