//! The catalog query with which the command-line tool finds outboxes by pattern.

use posthaste::Error;
use rusqlite::Connection;

use crate::connection::Session;
use crate::error;

const OPERATION: &str = "finding outboxes";

/// Lists the tables in the file.
pub(super) fn tables(session: &mut Session) -> Result<Vec<String>, Error> {
    session.read(OPERATION, |connection| names(connection).map_err(|source| error::map(OPERATION, source)))
}

fn names(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    let mut statement = connection.prepare(include_str!("discovery.sql"))?;
    let names = statement
        .query_map([], |row| Ok(String::from_utf8_lossy(row.get_ref(0)?.as_bytes()?).into_owned()))?;
    names.collect()
}
