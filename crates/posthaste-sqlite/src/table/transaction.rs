//! An open transaction on the outbox, and the statements that several jobs use.

use rusqlite::types::ValueRef;
use rusqlite::{Connection, Params, Row, params};

use super::sql::statements;
use super::time::Now;
use crate::connection::{Statement, prepare};

statements! { bump_revision, create_lane, delete_processed, has_blockers, pending_id }

/// An open transaction in which the schema version has been checked.
pub(crate) struct Transaction<'a> {
    pub(crate) connection: &'a Connection,
    pub(super) sql: &'a Sql,
    /// Read from the clock after the transaction began.
    pub(crate) now: Now,
}

impl<'a> Transaction<'a> {
    pub(crate) fn prepare(&self, sql: &str) -> rusqlite::Result<Statement<'a>> {
        prepare(self.connection, sql)
    }

    /// Runs a statement, and returns the number of changed rows.
    pub(crate) fn execute(&self, sql: &str, params: impl Params) -> rusqlite::Result<usize> {
        self.prepare(sql)?.execute(params)
    }

    /// Decodes the first row of a query, if there is one.
    pub(crate) fn first<T>(
        &self,
        sql: &str,
        params: impl Params,
        decode: impl FnOnce(&Row<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<Option<T>> {
        let mut statement = self.prepare(sql)?;
        let mut rows = statement.query(params)?;
        rows.next()?.map(decode).transpose()
    }

    /// Decodes all rows of a query.
    pub(crate) fn all<T>(
        &self,
        sql: &str,
        params: impl Params,
        decode: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<Vec<T>> {
        self.prepare(sql)?.query_map(params, decode)?.collect()
    }

    /// Makes relays rescan the lane from its start.
    pub(crate) fn bump_revision(&self) -> rusqlite::Result<()> {
        self.execute(&self.sql.bump_revision, []).map(drop)
    }

    /// Creates a lane's row for a destination, unless it exists.
    pub(crate) fn create_lane(&self, lane: i64, destination: &str) -> rusqlite::Result<()> {
        self.execute(&self.sql.create_lane, params![lane, destination, self.now.millis]).map(drop)
    }

    /// Prepares the deletion of the row at position `?1`, if it was processed before `?2`.
    pub(crate) fn prepare_delete_processed(&self) -> rusqlite::Result<Statement<'a>> {
        self.prepare(&self.sql.delete_processed)
    }

    /// Whether any row blocks its key.
    pub(crate) fn has_blockers(&self) -> rusqlite::Result<bool> {
        self.prepare(&self.sql.has_blockers)?.query_row([], |row| row.get(0))
    }

    /// Calls `work` with the stored id of the pending row at a position, if there is one.
    pub(crate) fn with_pending_id<T>(
        &self,
        seq: i64,
        work: impl FnOnce(ValueRef<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<Option<T>> {
        self.first(&self.sql.pending_id, [seq], |row| work(row.get_ref(0)?))
    }
}
