//! One outbox's tables: their names, and the means to run statements on them.
//!
//! `sql.rs` fills in the statement templates, `value.rs` encodes values, and `order.rs` supplies the column that orders
//! the rows. `backfill.rs` sets the time limit of scans, and `overflow.rs` fits long values into a branch.
//! The SQL files here are those that several jobs use.

mod backfill;
mod key_hash;
mod order;
pub(crate) mod overflow;
mod sql;
pub(crate) mod text_column;
pub(crate) mod value;

use std::sync::Mutex;
use std::time::Duration;

use mysql_async::Row;
use posthaste::Error;
use posthaste::internal::dialect::MySqlTable;
use posthaste::internal::fan_out::is_branch_table;
use posthaste::internal::history::Presence;
use tokio::time::Instant;

pub(crate) use self::key_hash::{KeyHash, KeyHashSql};
pub(crate) use self::order::{Order, OrderCache, RELOAD_INTERVAL};
pub(crate) use self::sql::{MAX_ARMS, Statement, statements};
use crate::connection::{Connections, Purpose, Session};
use crate::error::Failure;
use crate::table::value::{Literal, text};

statements! {
    pub(crate) struct SharedSql {
        indexes, clock, lane_numbers, bump_revisions, sample_pending, count_rows, load_overflow
    }
}

/// The names of an outbox and the connections that reach it.
pub(crate) struct Table {
    /// The name in statements. It is qualified if the connections are shared.
    pub(crate) name: MySqlTable,
    pub(crate) is_branch: bool,
    /// The database that contains the table.
    pub(crate) database: String,
    pub(crate) connections: Connections,
    /// The time limit for one statement or short transaction.
    pub(crate) timeout: Duration,
    pub(crate) sql: SharedSql,
    pub(crate) history: Presence,
    backfill: Mutex<Backfill>,
}

/// What `backfill.rs` knows of a large open transaction.
#[derive(Default)]
struct Backfill {
    /// The last estimate of its rows, and when that expires.
    estimate: Option<(Option<u64>, Instant)>,
    /// The time limit of scans, if it is not the usual one.
    limit: Option<Duration>,
}

impl Table {
    pub(crate) fn new(
        configured: MySqlTable,
        connections: Connections,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let database = configured.database().unwrap_or(connections.database()).to_owned();
        let name = if connections.needs_qualified_names() {
            MySqlTable::parse(&format!("{}.{}", MySqlTable::quote(&database), configured.unqualified()))?
        } else {
            configured
        };
        let sql = SharedSql::new(&name);
        let backfill = Mutex::default();
        let is_branch = is_branch_table(&name.derived(""));
        Ok(Self {
            name,
            is_branch,
            database,
            connections,
            timeout,
            sql,
            history: Presence::default(),
            backfill,
        })
    }

    /// The values that identify a side table in `information_schema`, or the outbox itself for an empty suffix.
    pub(crate) fn catalog_name(&self, suffix: &str) -> [(&'static str, Literal); 2] {
        [("database", text(&self.database)), ("table", text(&self.name.derived(suffix)))]
    }

    /// The query that lists the outbox's indexes.
    pub(crate) fn indexes_sql(&self) -> String {
        self.sql.indexes.bind(&self.catalog_name(""))
    }

    /// Maps a failure, naming the operation and the privileges that a relay needs.
    pub(crate) fn error(&self, operation: &str, failure: Failure) -> Error {
        let grants = format!(
            "SELECT, UPDATE and DELETE on {}, and the relay's privileges on its side tables",
            self.name
        );
        failure.into_error(operation, &grants)
    }

    /// Borrows a connection from the pool.
    pub(crate) async fn session(&self, purpose: Purpose, operation: &str) -> Result<Session, Error> {
        let session = self.connections.session(purpose, self.timeout).await;
        session.map_err(|failure| self.error(operation, failure))
    }

    /// Ends a session with [`Session::finish`], and maps the failure.
    pub(crate) async fn finish<T>(
        &self,
        session: Session,
        operation: &str,
        result: Result<T, Failure>,
    ) -> Result<T, Error> {
        session.finish(result).await.map_err(|failure| self.error(operation, failure))
    }

    /// Runs one statement in its own transaction, and returns its rows.
    pub(crate) async fn query(
        &self,
        purpose: Purpose,
        operation: &str,
        sql: &str,
    ) -> Result<Vec<Row>, Error> {
        let mut session = self.session(purpose, operation).await?;
        let rows = session.rows(sql).await;
        self.finish(session, operation, rows).await
    }

    /// Runs one statement in its own transaction, and returns the number of rows that it matched.
    pub(crate) async fn execute(&self, purpose: Purpose, operation: &str, sql: &str) -> Result<u64, Error> {
        let mut session = self.session(purpose, operation).await?;
        let changed = session.query(sql).await;
        let changed = changed.map(|results| results.first().map_or(0, |result| result.affected));
        self.finish(session, operation, changed).await
    }
}
