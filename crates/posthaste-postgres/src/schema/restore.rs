//! Restoration of side table rows that a database cleaner or a schema-only restore has removed.

use std::sync::Arc;

use posthaste::dialect::{RESTORE_MIGRATION, literal};
use posthaste::{Error, Migration};
use tokio_postgres::Client;

use super::row_security::RowSecurity;
use super::scripts::NEWEST;
use crate::connection::Purpose;
use crate::error::Failure;
use crate::table::{Table, statements};

statements! { check_lanes, wake_missing, restore }

/// Which tables to check besides the migration history.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// None: there is no outbox, or the role may not read its side tables.
    History,
    /// Those without which no relay can work.
    Lanes,
    /// Also the wake table, whose loss only costs latency.
    All,
}

pub(super) struct Restorer {
    table: Arc<Table>,
    sql: Sql,
    row_security: Arc<RowSecurity>,
}

impl Restorer {
    pub(super) fn new(table: Arc<Table>, row_security: Arc<RowSecurity>) -> Self {
        Self { sql: Sql::new(table.name()), table, row_security }
    }

    /// The migration that restores the missing rows, if any. `unrecorded` are applied migrations that the history
    /// lacks.
    pub(super) async fn migration(
        &self,
        client: &Client,
        unrecorded: &[Migration],
        scope: Scope,
    ) -> Result<Option<Migration>, Failure> {
        let history = self.table.name().qualified("migrations");
        let record = |migration: &Migration| {
            let (version, name) = (migration.version, literal(&migration.name));
            format!("INSERT INTO {history} (version, name) VALUES ({version}, {name});")
        };
        let mut statements: Vec<_> = unrecorded.iter().map(record).collect();
        let checks = match scope {
            Scope::History => vec![],
            Scope::Lanes => vec![&self.sql.check_lanes],
            Scope::All => vec![&self.sql.check_lanes, &self.sql.wake_missing],
        };
        for check in checks {
            if client.query_typed_one(check, &[]).await?.get(0) {
                statements.push(self.sql.restore.clone());
                break;
            }
        }
        if statements.is_empty() {
            return Ok(None);
        }
        // Hidden rows look the same as deleted ones.
        self.row_security.check(client, &["migrations", "lane"], &["SELECT"]).await?;
        Ok(Some(Migration {
            version: NEWEST,
            name: RESTORE_MIGRATION.to_owned(),
            sql: statements.join("\n"),
        }))
    }

    pub(super) async fn is_wake_row_missing(&self, operation: &str) -> Result<bool, Error> {
        Ok(self.table.query_one(Purpose::Other, operation, &self.sql.wake_missing, &[]).await?.get(0))
    }
}
