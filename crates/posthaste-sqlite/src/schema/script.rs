//! The schema as a script that can be run again.
//!
//! SQLite cannot make a migration's `ALTER TABLE` conditional, so the script creates what the migrations lead to.

use posthaste::Error;
use posthaste::dialect::SqliteTable;
use rusqlite::Connection;

use crate::store::SqliteStore;
use crate::{error, health, schema};

impl SqliteStore {
    /// A script that creates the current schema, and changes nothing if it exists.
    #[doc(hidden)]
    pub fn schema_script(&self) -> Result<String, Error> {
        script(&self.connection.settings().sql.table)
            .map_err(|source| error::map("printing the schema", source))
    }
}

fn script(table: &SqliteTable) -> rusqlite::Result<String> {
    let (scratch, migrations) = (Connection::open_in_memory()?, schema::migrations(table));
    migrations.iter().try_for_each(|migration| scratch.execute_batch(&migration.sql))?;
    scratch.execute_batch(&health::add_column_sql(table))?;
    let mut definitions = scratch.prepare(
        "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL AND name <> 'sqlite_sequence' ORDER BY rowid",
    )?;
    let mut statements = Vec::new();
    for definition in definitions.query_map([], |row| row.get::<_, String>(0))? {
        // SQLite stores the keywords in upper case, followed by the quoted name.
        statements.push(definition?.replacen(" \"", " IF NOT EXISTS main.\"", 1));
    }
    statements.push(table.fill_names("INSERT OR IGNORE INTO main.{outbox_lane} (lane) VALUES (0), (-1)"));
    for migration in &migrations {
        // The condition fails on the tables of an older version, which the statements above do not upgrade.
        statements.push(table.fill_names(&format!(
            "INSERT OR IGNORE INTO main.{{outbox_migrations}} (version, name) SELECT {}, '{}'\n\
             FROM main.{{outbox_lane}} WHERE lane = 0 AND destination = 'default'",
            migration.version, migration.name
        )));
    }
    Ok(statements.join(";\n\n") + ";\n")
}
