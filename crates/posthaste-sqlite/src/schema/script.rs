//! The schema as an idempotent script.
//!
//! SQLite cannot make a migration's `ALTER TABLE` conditional, so the script creates the final schema directly.

use posthaste::dialect::SqliteTable;
use rusqlite::Connection;

use super::additions::{ADD_HISTORY_COLUMN, ADD_REPORT_COLUMN};
use super::migrations::migrations;

pub(crate) fn script(table: &SqliteTable, with_history: bool) -> rusqlite::Result<String> {
    let scratch = Connection::open_in_memory()?;
    let migrations = migrations(table);
    migrations.iter().try_for_each(|migration| scratch.execute_batch(&migration.sql))?;
    scratch.execute_batch(&table.fill(ADD_REPORT_COLUMN))?;
    if with_history {
        scratch.execute_batch(&table.fill(ADD_HISTORY_COLUMN))?;
    }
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
