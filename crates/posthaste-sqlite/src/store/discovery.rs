//! The catalog query with which the command-line tool finds outboxes by pattern.

use posthaste::Error;
use rusqlite::Connection;

use super::SqliteStore;
use crate::error;

const OPERATION: &str = "finding outboxes";

impl SqliteStore {
    /// Lists the tables in the file.
    #[doc(hidden)]
    pub async fn list_tables(&self) -> Result<Vec<String>, Error> {
        self.run(|_, session| {
            session.read(OPERATION, |connection| {
                names(connection).map_err(|source| error::map(OPERATION, source))
            })
        })
        .await
    }
}

fn names(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    let mut statement = connection.prepare(include_str!("discovery.sql"))?;
    let names = statement
        .query_map([], |row| Ok(String::from_utf8_lossy(row.get_ref(0)?.as_bytes()?).into_owned()))?;
    names.collect()
}
