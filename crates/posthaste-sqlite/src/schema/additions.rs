//! Named schema additions: search indexes, and the columns for relay reports and histories.
//!
//! SQLite has one writer, so other writers wait while an index is built.

use posthaste::internal::schema::LISTING;
use posthaste::{Addition, Error};
use rusqlite::Connection;

use crate::connection::Session;
use crate::error;
use crate::table::Table;

pub(super) const ADD_REPORT_COLUMN: &str = "ALTER TABLE main.{outbox_relay} ADD COLUMN report TEXT";
const ADD_HISTORY_COLUMN: &str = "ALTER TABLE main.{outbox} ADD COLUMN posthaste_history TEXT";

const ADDING_HISTORY: &str = "adding history";
const ADDING_INDEX: &str = "adding an index";
const ADDING_RELAY_HEALTH: &str = "adding relay-health";

struct Index {
    addition: &'static str,
    /// Appended to the name of the table.
    suffix: &'static str,
    definition: &'static str,
}

impl Index {
    /// The template of the statement that creates the index.
    fn sql(&self) -> String {
        format!("CREATE INDEX main.{{outbox_{}}} ON {{outbox}} {}", self.suffix, self.definition)
    }
}

const INDEXES: [Index; 3] = [
    Index {
        addition: Addition::IDEMPOTENCY_KEY_INDEX,
        suffix: "by_idempotency_key",
        definition: "(idempotency_key) WHERE idempotency_key IS NOT NULL",
    },
    Index {
        addition: Addition::AGGREGATE_INDEX,
        suffix: "by_aggregate",
        definition: "(aggregate_type, aggregate_id) WHERE aggregate_id <> ''",
    },
    Index { addition: Addition::TIME_INDEX, suffix: "by_time", definition: "(created_at)" },
];

/// The template of the statements that give a table these additions, in the transaction that creates it.
pub(super) fn initial_sql(names: &[String]) -> String {
    let has_history = names.iter().any(|name| name == Addition::HISTORY);
    let history = has_history.then(|| ADD_HISTORY_COLUMN.to_owned());
    indexes_among(names).map(Index::sql).chain(history).map(|statement| statement + ";\n").collect()
}

/// The suffixes of the indexes among these additions.
pub(super) fn index_suffixes(names: &[String]) -> impl Iterator<Item = &'static str> {
    indexes_among(names).map(|index| index.suffix)
}

fn indexes_among(names: &[String]) -> impl Iterator<Item = &'static Index> {
    INDEXES.iter().filter(|index| names.iter().any(|name| name == index.addition))
}

pub(crate) fn list(table: &Table, connection: &Connection) -> Result<Vec<Addition>, Error> {
    let describe = |index: &Index| Ok(Addition::new(index.addition, has_index(table, connection, index)?));
    let has_relay_health =
        table.catalog().has_report_column(connection).map_err(|source| error::map(LISTING, source))?;
    let has_history =
        table.catalog().has_history_column(connection).map_err(|source| error::map(LISTING, source))?;
    let columns = [
        Addition::new(Addition::RELAY_HEALTH, has_relay_health),
        Addition::new(Addition::HISTORY, has_history),
    ];
    INDEXES.iter().map(describe).chain(columns.map(Ok)).collect()
}

/// Returns `false` if the addition is already installed.
pub(crate) fn apply(table: &Table, session: &mut Session, name: &str) -> Result<bool, Error> {
    let index = INDEXES.iter().find(|index| index.addition == name);
    let columns = [Addition::RELAY_HEALTH, Addition::HISTORY];
    if index.is_none() && !columns.contains(&name) {
        let supported = [&INDEXES.map(|index| index.addition)[..], &columns].concat();
        return Err(Addition::unknown(name, &supported));
    }
    table.catalog().check(session.connection())?;
    if name == Addition::HISTORY {
        return apply_history(table, session);
    }
    let Some(index) = index else { return apply_relay_health(table, session) };
    session.limits().clear_deadline();
    session.write_schema(ADDING_INDEX, |transaction| {
        if has_index(table, transaction, index)? {
            return Ok(false);
        }
        let created = transaction.execute_batch(&table.name().fill(&index.sql()));
        created.map(|()| true).map_err(|source| error::map(ADDING_INDEX, source))
    })
}

fn apply_history(table: &Table, session: &mut Session) -> Result<bool, Error> {
    let map_error = |source| error::map(ADDING_HISTORY, source);
    session.limits().clear_deadline();
    session.write_schema(ADDING_HISTORY, |transaction| {
        if table.catalog().has_history_column(transaction).map_err(map_error)? {
            return Ok(false);
        }
        transaction.execute_batch(&table.name().fill(ADD_HISTORY_COLUMN)).map(|()| true).map_err(map_error)
    })
}

fn has_index(table: &Table, connection: &Connection, index: &Index) -> Result<bool, Error> {
    let query = "SELECT count(*) > 0 FROM pragma_index_list(?1) WHERE name = ?2 COLLATE NOCASE";
    connection
        .query_row(query, [table.name().as_str(), &table.name().derived(index.suffix)], |row| row.get(0))
        .map_err(|source| error::map(LISTING, source))
}

/// Whether the table of relays exists without the column for reports.
pub(crate) fn lacks_relay_health(table: &Table, connection: &Connection) -> Result<bool, Error> {
    let catalog = table.catalog();
    let has_table = catalog.exists(connection, &table.name().derived("relay"))?;
    Ok(has_table && !catalog.has_report_column(connection).map_err(|source| error::map(LISTING, source))?)
}

/// Returns `false`, without taking the write lock, if the column exists.
fn apply_relay_health(table: &Table, session: &mut Session) -> Result<bool, Error> {
    let map_error = |source| error::map(ADDING_RELAY_HEALTH, source);
    if table.catalog().has_report_column(session.connection()).map_err(map_error)? {
        return Ok(false);
    }

    session.write_schema(ADDING_RELAY_HEALTH, |transaction| {
        if table.catalog().has_report_column(transaction).map_err(map_error)? {
            return Ok(false);
        }
        transaction.execute_batch(&table.name().fill(ADD_REPORT_COLUMN)).map(|()| true).map_err(map_error)
    })
}
