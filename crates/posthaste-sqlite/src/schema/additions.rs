//! Optional indexes (ADR 0040). SQLite has one writer, so other writers wait during a build.

use posthaste::{Addition, Error};
use rusqlite::Connection;

use crate::database::Database;
use crate::sql::Sql;
use crate::{error, health, schema};

struct Index {
    addition: &'static str,
    /// Appended to the name of the table.
    suffix: &'static str,
    definition: &'static str,
}

const INDEXES: [Index; 2] = [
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
];

pub(crate) fn list(database: &mut Database) -> Result<Vec<Addition>, Error> {
    let describe = |index: &Index| {
        Ok(Addition::new(index.addition, exists(database.connection(), database.sql(), index)?))
    };
    let has_reports = health::has_column(database.connection(), database.sql());
    let has_reports = has_reports.map_err(|source| error::map("listing schema additions", source))?;
    INDEXES.iter().map(describe).chain([Ok(Addition::new(Addition::RELAY_HEALTH, has_reports))]).collect()
}

pub(crate) fn apply(database: &mut Database, name: &str) -> Result<bool, Error> {
    const DOING: &str = "adding an index";
    let index = INDEXES.iter().find(|index| index.addition == name);
    if index.is_none() && name != Addition::RELAY_HEALTH {
        let offered = [&INDEXES.map(|index| index.addition)[..], &[Addition::RELAY_HEALTH]].concat();
        return Err(Addition::unknown(name, &offered));
    }
    schema::check(database.connection(), database.sql())?;
    let Some(index) = index else { return health::add(database) };
    database.watch().no_time_limit();
    database.exclusively(DOING, |transaction, sql| {
        if exists(transaction, sql, index)? {
            return Ok(false);
        }
        let create =
            format!("CREATE INDEX main.{{outbox_{}}} ON {{outbox}} {}", index.suffix, index.definition);
        transaction.execute_batch(&sql.table.fill(&create)).map_err(|source| error::map(DOING, source))?;
        Ok(true)
    })
}

fn exists(connection: &Connection, sql: &Sql, index: &Index) -> Result<bool, Error> {
    let query = "SELECT count(*) > 0 FROM pragma_index_list(?1) WHERE name = ?2 COLLATE NOCASE";
    connection
        .query_row(query, [sql.table.as_str(), &sql.table.derived(index.suffix)], |row| row.get(0))
        .map_err(|source| error::map("listing schema additions", source))
}
