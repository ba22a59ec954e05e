//! Detects and restores lane rows that a database cleaner or a schema-only restore has removed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use crate::connection::{Session, first};
use crate::error::Failure;
use crate::table::value::{Literal, int};
use crate::table::{Table, statements};

/// The user lacks a privilege on a table.
const TABLE_ACCESS_DENIED: u16 = 1142;

statements! { struct Sql { lane_expression, check_lanes, restore_lanes } }

/// Compares the lane table with the lane count in the outbox's definition.
pub(crate) struct LaneRows {
    table: Arc<Table>,
    sql: Sql,
    count: AtomicU16,
}

impl LaneRows {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), count: AtomicU16::default() }
    }

    /// The cached number of lanes in the table's definition, or 0 if it has not been loaded.
    pub(crate) fn count(&self) -> u16 {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn forget_count(&self) {
        self.count.store(0, Ordering::Relaxed);
    }

    /// The query that checks whether the rows of `count` lanes exist.
    pub(crate) fn check_sql(&self, count: u16) -> String {
        self.sql.check_lanes.bind(&[("count", int(count))])
    }

    /// The statement that restores missing rows, if there are any.
    pub(super) async fn restore_sql(&self, session: &mut Session) -> Result<Option<String>, Failure> {
        let count = self.load_count(session).await?;
        match session.rows(&self.check_sql(count)).await {
            // Producers and maintenance users may not read the lanes, and do not need them.
            Err(failure) if failure.code() == Some(TABLE_ACCESS_DENIED) => Ok(None),
            rows => Ok(first::<bool>(&rows?, "missing")?.then(|| self.restore_lanes(count))),
        }
    }

    fn restore_lanes(&self, count: u16) -> String {
        let lanes: Vec<_> = (-1..i32::from(count)).map(|lane| format!("SELECT {lane} AS lane")).collect();
        self.sql.restore_lanes.bind(&[("lanes", Literal::raw(lanes.join(" UNION ALL ")))])
    }

    /// Reads the number of lanes from the table's definition, and caches it for lease renewals. Returns 0 if the number
    /// is unknown.
    pub(crate) async fn load_count(&self, session: &mut Session) -> Result<u16, Failure> {
        let name = self.table.catalog_name("");
        let rows = session.rows(&self.sql.lane_expression.bind(&name)).await?;
        let expression: String = first(&rows, "expression").unwrap_or_default();
        let count =
            expression.trim_end_matches(')').rsplit(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        self.count.store(count, Ordering::Relaxed);
        Ok(count)
    }
}
