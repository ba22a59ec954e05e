//! Restoration of side table rows that a database cleaner or a schema-only restore has removed.

use std::sync::atomic::Ordering;

use posthaste::Migration;
use posthaste::dialect::RESTORE_MIGRATION;

use crate::connection::session::{Session, first};
use crate::error::Failure;
use crate::schema::migrate::NEWEST;
use crate::store::handle::Inner;
use crate::table::value::{Literal, int, text};

/// The user lacks a privilege on a table.
const TABLE_ACCESS_DENIED: u16 = 1142;

impl Inner {
    /// The migration that restores missing rows, if any are. `unrecorded` are applied versions that the history lacks.
    pub(crate) async fn repair(
        &self,
        session: &mut Session,
        unrecorded: &[i64],
        checks_lanes: bool,
    ) -> Result<Option<Migration>, Failure> {
        let record = |it: Migration| {
            self.sql.record_migration.bind(&[("version", int(it.version)), ("name", text(&it.name))])
        };
        // The first version comes last: as long as it is missing, an interrupted repair is resumed.
        let lost = self.migrations().into_iter().rev().filter(|it| unrecorded.contains(&it.version));
        let mut statements: Vec<_> = lost.map(record).collect();
        if checks_lanes {
            let count = self.load_lane_count(session).await?;
            match session.rows(&self.sql.check_lanes.bind(&[("count", int(count))])).await {
                // Producers and maintenance users may not read the lanes, and do not need them.
                Err(failure) if failure.code() == Some(TABLE_ACCESS_DENIED) => {}
                rows => {
                    statements.extend(first::<bool>(&rows?, "missing")?.then(|| self.restore_lanes(count)));
                }
            }
        }
        let (name, sql) = (RESTORE_MIGRATION.to_owned(), statements.join(";\n"));
        Ok((!sql.is_empty()).then_some(Migration { version: NEWEST, name, sql }))
    }

    fn restore_lanes(&self, count: u16) -> String {
        let lanes: Vec<_> = (-1..i32::from(count)).map(|lane| format!("SELECT {lane} AS lane")).collect();
        self.sql.restore_lanes.bind(&[("lanes", Literal::raw(lanes.join(" UNION ALL ")))])
    }

    /// Reads the number of lanes from the table's definition, and caches it for lease renewals. 0: unknown.
    pub(crate) async fn load_lane_count(&self, session: &mut Session) -> Result<u16, Failure> {
        let name = self.table_name();
        let rows = session.rows(&self.sql.lane_expression.bind(&name)).await?;
        let expression: String = first(&rows, "expression").unwrap_or_default();
        let count =
            expression.trim_end_matches(')').rsplit(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        self.lane_count.store(count, Ordering::Relaxed);
        Ok(count)
    }
}
