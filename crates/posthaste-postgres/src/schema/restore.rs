//! Restoration of side table rows that a database cleaner or a schema-only restore has removed.

use posthaste::Migration;
use posthaste::dialect::{RESTORE_MIGRATION, literal};

use crate::connection::session::Session;
use crate::error::Failure;
use crate::schema::migrator::NEWEST;
use crate::store::handle::Inner;

/// Which tables to check besides the migration history.
#[derive(Clone, Copy)]
pub(crate) enum Scope {
    /// None: there is no outbox, or the role may not read its side tables.
    History,
    /// Those without which no relay can work.
    Lanes,
    /// Also the wake table, whose loss only costs latency.
    All,
}

impl Inner {
    /// The migration that restores missing rows, if any are. `unrecorded` are applied versions that the history lacks.
    pub(crate) async fn repair(
        &self,
        session: &Session,
        unrecorded: &[i64],
        scope: Scope,
    ) -> Result<Option<Migration>, Failure> {
        let history = self.table.qualified("migrations");
        let record = |migration: Migration| {
            let (version, name) = (migration.version, literal(&migration.name));
            format!("INSERT INTO {history} (version, name) VALUES ({version}, {name});")
        };
        let lost = self.migrations().into_iter().filter(|migration| unrecorded.contains(&migration.version));
        let mut statements: Vec<_> = lost.map(record).collect();
        let checks = match scope {
            Scope::History => vec![],
            Scope::Lanes => vec![&self.sql.check_lanes],
            Scope::All => vec![&self.sql.check_lanes, &self.sql.wake_missing],
        };
        for check in checks {
            if session.client().query_typed_one(check, &[]).await?.get(0) {
                statements.push(self.sql.restore.clone());
                break;
            }
        }
        if statements.is_empty() {
            return Ok(None);
        }
        // Hidden rows look the same as deleted ones.
        self.check_row_security(session, &["migrations", "lane"], &["SELECT"]).await?;
        Ok(Some(Migration {
            version: NEWEST,
            name: RESTORE_MIGRATION.to_owned(),
            sql: statements.join("\n"),
        }))
    }
}
