//! Creating and upgrading the schema.
//!
//! [`Schema`] applies the released `migrations` and the optional `additions`. `script` prints the resulting schema for
//! other migration tools.

mod additions;
mod migrations;
mod script;

use std::sync::Arc;

use posthaste::dialect::{RESTORE_MIGRATION, SQLITE_SCHEMA};
use posthaste::{Addition, Error, Migration};
use rusqlite::Connection;

use crate::connection::Session;
use crate::error;
use crate::table::{Table, foreign_table};
pub(crate) use migrations::migrations;
use migrations::{FIRST_VERSION, SUFFIXES};
pub(crate) use script::script;

/// Changes the schema of one outbox.
pub(crate) struct Schema {
    table: Arc<Table>,
}

impl Schema {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { table }
    }

    /// The migrations that are not applied yet. If history rows are missing, the last one restores them.
    pub(crate) fn pending(&self, connection: &Connection) -> Result<Vec<Migration>, Error> {
        let (catalog, table) = (self.table.catalog(), self.table.name());
        // Read before the history, so that a concurrent migration is not mistaken for a missing history row.
        let installed = catalog.installed_version(connection)?;
        let Some(recorded) = catalog.recorded_version(connection)? else { return Ok(migrations(table)) };
        let unrecorded = migrations(table).into_iter().filter(|migration| migration.version > recorded);
        let (applied, mut pending): (Vec<_>, Vec<_>) =
            unrecorded.partition(|migration| migration.version <= installed);
        if !applied.is_empty() {
            let rows: Vec<_> =
                applied.iter().map(|row| format!("({}, '{}')", row.version, row.name)).collect();
            let insert = table.fill_names("INSERT INTO main.{outbox_migrations} (version, name) VALUES ");
            let (name, sql) = (RESTORE_MIGRATION.to_owned(), format!("{insert}{};", rows.join(", ")));
            pending.push(Migration { version: SQLITE_SCHEMA, name, sql });
        }
        Ok(pending)
    }

    /// Applies the pending migrations in one transaction.
    pub(crate) fn migrate(&self, session: &mut Session) -> Result<Vec<Migration>, Error> {
        if self.pending(session.connection())?.is_empty() {
            if let Err(error) = additions::apply_relay_health(&self.table, session) {
                tracing::warn!(%error, "relay-health was not added; relays work without it");
            }
            return Ok(Vec::new());
        }
        session.limits().clear_deadline();
        session.enable_wal();
        session.write_schema("migrating", |transaction| {
            // Another connection may have migrated meanwhile.
            let pending = self.pending(transaction)?;
            if pending.first().is_some_and(|first| first.version == FIRST_VERSION) {
                self.check_names_are_free(transaction)?;
            }
            for migration in &pending {
                transaction
                    .execute_batch(&migration.sql)
                    .map_err(|source| error::map("migrating", source))?;
            }
            additions::add_report_column(&self.table, transaction)?;
            Ok(pending)
        })
    }

    pub(crate) fn additions(&self, connection: &Connection) -> Result<Vec<Addition>, Error> {
        additions::list(&self.table, connection)
    }

    /// Returns `false` if the addition is already installed.
    pub(crate) fn apply_addition(&self, session: &mut Session, name: &str) -> Result<bool, Error> {
        additions::apply(&self.table, session, name)
    }

    fn check_names_are_free(&self, connection: &Connection) -> Result<(), Error> {
        for suffix in SUFFIXES {
            let name = self.table.name().derived(suffix);
            if self.table.catalog().exists(connection, &name)? {
                return Err(foreign_table(&name));
            }
        }
        Ok(())
    }
}
