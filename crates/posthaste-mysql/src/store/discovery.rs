//! The catalog query with which the command-line tool finds outboxes by pattern.

use mysql_async::prelude::Queryable;
use posthaste::Error;
use uuid::Uuid;

use super::MySqlStore;
use crate::connection::{Purpose, first, get};
use crate::error::Failure;
use crate::table::statements;
use crate::table::value::text;

const OPERATION: &str = "finding outboxes";

statements! { struct Sql { discovery, locate, take_probe_lock, sees_probe_lock } }

impl MySqlStore {
    /// Returns the store's own database, and the databases and tables whose names match the two regular expressions.
    ///
    /// A database is listed as `(database, None)`, and a table as `(database, Some(table))`. The store's own database
    /// always matches. System databases are omitted.
    #[doc(hidden)]
    pub async fn list_tables(
        &self,
        databases: &str,
        tables: &str,
    ) -> Result<(String, Vec<(String, Option<String>)>), Error> {
        let table = &self.0.table;
        let values =
            [("databases", text(databases)), ("tables", text(tables)), ("own", text(&table.database))];
        let sql = Sql::new(&table.name).discovery.bind(&values);
        let rows = table.query(Purpose::Other, OPERATION, &sql).await?;

        let names: Result<_, Failure> =
            rows.iter().map(|row| Ok((get(row, "db")?, get(row, "name")?))).collect();
        let names = names.map_err(|failure| table.error(OPERATION, failure))?;
        Ok((table.database.clone(), names))
    }

    /// Whether both stores reach the same running server. This store takes a lock with a random name, and the other
    /// store looks for that lock. The caller sets the time limit.
    #[doc(hidden)]
    pub async fn shares_server_with(&self, other: &Self) -> Result<bool, Error> {
        let table = &self.0.table;
        let operation = "comparing servers";
        let error = |failure| table.error(operation, failure);
        let sql = Sql::new(&table.name);
        let name = [("name", text(&format!("posthaste:probe:{}", Uuid::new_v4())))];

        // Both stores may share a pool that has only one connection to spare.
        let mut holder = table.connections.client().await.map_err(error)?;
        holder.query_drop(sql.take_probe_lock.bind(&name)).await.map_err(|cause| error(cause.into()))?;
        let rows = other.0.table.query(Purpose::Other, operation, &sql.sees_probe_lock.bind(&name)).await;
        let _ = holder.disconnect().await;
        first(&rows?, "is_held").map_err(error)
    }

    /// Describes the running server, whichever address leads to it, and returns the store's database.
    #[doc(hidden)]
    pub async fn locate(&self) -> Result<(String, String), Error> {
        let table = &self.0.table;
        let operation = "identifying the server";
        let sql = Sql::new(&table.name).locate.bind(&[]);
        let rows = table.query(Purpose::Other, operation, &sql).await?;

        let server: Result<String, Failure> = rows.iter().map(|row| get::<String>(row, "server")).collect();
        let server = server.map_err(|failure| table.error(operation, failure))?;
        Ok((server, table.database.clone()))
    }
}
