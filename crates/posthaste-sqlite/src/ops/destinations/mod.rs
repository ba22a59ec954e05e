//! Destinations that operators pause.

use posthaste::{Error, unknown_destination};
use rusqlite::params;

use crate::database::{Database, Step};

/// What is paused.
pub(crate) fn paused(database: &mut Database) -> Result<Vec<String>, Error> {
    database.read("reading paused destinations", |step| names(step, &step.sql.paused))
}

/// Pauses a destination, or lets it go on. `false`: it was so already.
pub(crate) fn set_paused(database: &mut Database, destination: &str, paused: bool) -> Result<bool, Error> {
    let (changed, known) = database.write("pausing", |step| {
        let at = paused.then_some(step.now.millis);
        let changed = step.execute(&step.sql.destination_pause, params![destination, at])? > 0;
        Ok((changed, names(step, &step.sql.destination_names)?))
    })?;
    if known.iter().any(|name| name == destination) {
        Ok(changed)
    } else {
        Err(unknown_destination(destination, &known))
    }
}

fn names(step: &Step<'_>, sql: &str) -> rusqlite::Result<Vec<String>> {
    let mut statement = step.prepare(sql)?;
    statement.query_map([], |row| row.get(0))?.collect()
}
