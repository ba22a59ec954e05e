//! The temporary schema, database or file in which a run works.

pub(crate) mod mysql;
pub(crate) mod postgres;
#[cfg(feature = "sqlite")]
pub(crate) mod sqlite;

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use posthaste::{Admin, Message, Store};
use posthaste_mysql::MySqlOptions;

use crate::{Error, Writer};

/// The database operations that scenarios need.
#[async_trait]
pub(crate) trait Backend: Send + Sync {
    /// The options of the producers' and of the relays' connections, if this is MySQL or MariaDB.
    fn mysql_options(&self) -> Option<[&MySqlOptions; 2]> {
        None
    }

    /// The database product and version.
    async fn version(&self) -> Result<String, Error>;

    /// Creates every [`Table`].
    async fn create_tables(&self) -> Result<(), Error>;

    /// Creates a relay's store, with its own connections.
    fn store(&self) -> Result<Arc<dyn AdminStore>, Error>;

    /// Opens a producer's connection.
    async fn writer(&self, table: Table) -> Result<Box<dyn Writer>, Error>;

    /// Deletes all rows of every [`Table`].
    async fn clear(&self) -> Result<(), Error>;

    /// Deletes all rows of another table, by its unqualified name.
    async fn truncate(&self, table: &str) -> Result<(), Error>;

    /// Inserts processed messages whose ids and times are in the past.
    async fn insert_history(&self, rows: &HistoryRows) -> Result<(), Error>;

    /// Runs the maintenance that the server would otherwise start during the measurement.
    async fn analyze(&self, checkpoint: bool) -> Result<(), Error>;

    /// Marks as processed, or deletes, the next `rows` pending rows in one statement. Returns their number.
    async fn mark(&self, rows: u32, delete: bool) -> Result<u64, Error>;

    async fn count(&self) -> Result<Count, Error>;

    /// Reads the server's counters. If it updates them lazily, this waits briefly until they cover `rows_written`.
    async fn counters(&self, rows_written: u64) -> Result<Counters, Error>;

    /// The CPU time of the server in microseconds, if it runs on this machine. This sends no query.
    fn server_cpu(&self) -> Option<u64> {
        None
    }

    /// Reads the counters that the server updates immediately. They exclude the queries that read them.
    async fn activity(&self) -> Result<Counters, Error> {
        Ok(Counters::default())
    }

    /// The number of transactions, if the server counts them. It is exact only while no producer or relay is connected.
    async fn transactions(&self) -> Result<Option<u64>, Error> {
        Ok(None)
    }

    /// Begins a transaction that holds a snapshot, and enqueues `batches` in it.
    async fn open_transaction(&self, batches: Batches<'_>) -> Result<OpenTransaction, Error>;

    /// Removes the schema, database or file.
    async fn remove(&self) -> Result<(), Error>;
}

pub(crate) trait AdminStore: Store + Admin {}
impl<T: Store + Admin> AdminStore for T {}

pub(crate) type Batches<'a> = &'a mut (dyn Iterator<Item = Vec<Message>> + Send);

/// A connection whose transaction is rolled back when it is dropped.
pub(crate) type OpenTransaction = Box<dyn Any + Send>;

/// [`HistoryRows::COUNT`] evenly spaced messages. Each has its number as aggregate id and as idempotency key.
pub(crate) struct HistoryRows {
    pub(crate) first: u64,
    /// The time of message 0, in milliseconds since the Unix epoch.
    pub(crate) start_millis: u64,
    pub(crate) interval_millis: u64,
    pub(crate) payload_bytes: usize,
}

impl HistoryRows {
    /// MySQL and MariaDB allow no more iterations of a recursive query by default.
    pub(crate) const COUNT: u64 = 1_000;

    /// Completes an INSERT. `{rows}` defines the table `history (n, millis)`, and `{payload}` is a JSON string.
    pub(crate) fn fill(&self, insert: &str) -> String {
        let Self { first, start_millis, interval_millis, payload_bytes } = self;
        let last_offset = Self::COUNT - 1;
        let rows = format!(
            "WITH RECURSIVE offsets (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM offsets WHERE i < {last_offset}),
             history (n, millis) AS (SELECT {first} + i, {start_millis} + ({first} + i) * {interval_millis} FROM offsets)"
        );
        let payload = format!("'\"{}\"'", "x".repeat(payload_bytes.saturating_sub(2)));
        insert.replace("{rows}", &rows).replace("{payload}", &payload)
    }
}

/// The rows in the outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) pending: u64,
    pub(crate) processed: u64,
}

/// The table that a producer writes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Table {
    Outbox,
    /// The baseline: only the message's columns and a primary key, written by prepared single-row INSERTs.
    Bare,
}

/// The cumulative counters that a server reports. [`Run`](crate::Run) and [`Usage`](crate::Usage) describe them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) cpu_micros: Option<u64>,
    pub(crate) log_bytes: Option<u64>,
    pub(crate) statements: Option<u64>,
    pub(crate) transactions: Option<u64>,
    pub(crate) dead_rows: Option<u64>,
    pub(crate) binlog_bytes: Option<u64>,
}

/// The growth of a counter, unless it is missing or was reset.
pub(crate) fn growth(before: Option<u64>, after: Option<u64>) -> Option<f64> {
    Some(after?.checked_sub(before?)? as f64)
}
