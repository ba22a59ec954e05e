//! Pausing and resuming destinations.

use std::sync::Arc;

use posthaste::{Error, unknown_destination};
use rusqlite::params;

use crate::connection::Session;
use crate::table::{Table, statements};

statements! { names, set_paused }

pub(crate) struct Destinations {
    table: Arc<Table>,
    sql: Sql,
}

impl Destinations {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { sql: Sql::new(table.name()), table }
    }

    /// Pauses or resumes a destination. Returns `false` if it was already in that state.
    pub(crate) fn set_paused(&self, session: &mut Session, name: &str, paused: bool) -> Result<bool, Error> {
        let (changed, known): (_, Vec<String>) = self.table.write(session, "pausing", |tx| {
            let changed = tx.execute(&self.sql.set_paused, params![name, paused.then_some(tx.now.millis)])?;
            Ok((changed > 0, tx.all(&self.sql.names, [], |row| row.get(0))?))
        })?;
        if known.iter().any(|known| known == name) {
            Ok(changed)
        } else {
            Err(unknown_destination(name, &known))
        }
    }
}
