//! The addition `relay-health`: a column in which relays store their reports.

use posthaste::dialect::{LiveRelay, SqliteTable};
use posthaste::{Error, StoredReport};
use rusqlite::{Connection, Row};

use crate::database::{Database, Step, prepare};
use crate::error;
use crate::sql::Sql;

const DOING: &str = "adding relay-health";

pub(crate) fn add_column_sql(table: &SqliteTable) -> String {
    table.fill("ALTER TABLE main.{outbox_relay} ADD COLUMN report TEXT")
}

pub(crate) fn has_column(connection: &Connection, sql: &Sql) -> rusqlite::Result<bool> {
    prepare(connection, &sql.has_column)?.exists([sql.table.derived("relay").as_str(), "report"])
}

/// Adds the column in an open transaction. Returns `false` if it exists.
pub(crate) fn add_in(transaction: &Connection, sql: &Sql) -> Result<bool, Error> {
    let added = has_column(transaction, sql).and_then(|exists| {
        if exists { Ok(false) } else { transaction.execute_batch(&add_column_sql(&sql.table)).map(|()| true) }
    });
    added.map_err(|source| error::map(DOING, source))
}

/// Returns `false`, without taking the write lock, if the column exists.
pub(crate) fn add(database: &mut Database) -> Result<bool, Error> {
    if has_column(database.connection(), database.sql()).map_err(|source| error::map(DOING, source))? {
        return Ok(false);
    }
    database
        .with_short_wait(|database| database.exclusively(DOING, |transaction, sql| add_in(transaction, sql)))
}

pub(crate) fn live_relays(step: &Step<'_>) -> rusqlite::Result<Vec<LiveRelay>> {
    let relay = |row: &Row<'_>| {
        let destinations: String = row.get("destinations")?;
        let left = row.get::<_, i64>("leased_until")?.saturating_sub(step.now.millis);
        Ok(LiveRelay {
            id: row.get("id")?,
            name: row.get("name")?,
            destinations: destinations
                .split(',')
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
            lease_left: std::time::Duration::from_millis(left.unsigned_abs()),
            report: row.get_ref("report").ok().and_then(|value| Some(value.as_bytes().ok()?.to_vec())),
        })
    };
    step.prepare(&step.sql.live_relays)?.query_map([step.now.millis], relay)?.collect()
}

pub(crate) fn reports(database: &mut Database) -> Result<Vec<StoredReport>, Error> {
    let relays = database.read("reading the relays' reports", live_relays)?;
    Ok(relays.iter().filter_map(LiveRelay::stored_report).collect())
}
