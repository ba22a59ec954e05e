//! The temporary schema, database or file in which a run works.

pub(crate) mod mysql;
pub(crate) mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use posthaste::{Admin, Message, Store};
use posthaste_mysql::MySqlOptions;

use crate::{Degraded, Error, Load, Writer};

/// The database to benchmark. Existing data is never touched.
#[derive(Clone)]
#[non_exhaustive]
pub enum Database {
    /// The path of a SQLite file that does not exist yet. Requires the `sqlite` feature.
    Sqlite(PathBuf),
    /// A PostgreSQL connection string. The user must be able to create schemas.
    Postgres(String),
    /// A MySQL or MariaDB connection string. The user must be able to create databases.
    MySql(String),
}

impl Database {
    pub(crate) fn url(&self) -> String {
        match self {
            Self::Sqlite(path) => format!("sqlite:{}", path.display()),
            Self::Postgres(url) | Self::MySql(url) => url.clone(),
        }
    }

    pub(crate) fn why_no_server_cpu(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "SQLite has no server; its work is part of this process",
            Self::Postgres(_) | Self::MySql(_) => {
                "the server's processes are not visible in /proc; run the benchmark on its Linux host"
            }
        }
    }

    /// Creates a backend with an empty outbox, which relays reach at `relay_url`. The caller must remove it.
    pub(crate) async fn create_backend(
        &self,
        load: &Load,
        relay_url: &str,
    ) -> Result<Box<dyn Backend>, Error> {
        self.check_support(load)?;
        let name = format!("posthaste_bench_{}", &uuid::Uuid::new_v4().simple().to_string()[..16]);
        let backend: Box<dyn Backend> = match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => Box::new(sqlite::SqliteBackend::create(path)?),
            #[cfg(not(feature = "sqlite"))]
            Self::Sqlite(_) => return Err(Error::invalid("SQLite requires the `sqlite` feature")),
            Self::Postgres(url) => {
                Box::new(postgres::PostgresBackend::create(url, relay_url, name, load).await?)
            }
            Self::MySql(url) => Box::new(mysql::MySqlBackend::create(url, relay_url, name, load).await?),
        };
        if let Err(error) = backend.create_tables().await {
            backend.remove().await?;
            return Err(error);
        }
        Ok(backend)
    }

    fn check_support(&self, load: &Load) -> Result<(), Error> {
        let (is_sqlite, is_mysql) = (matches!(self, Self::Sqlite(_)), matches!(self, Self::MySql(_)));
        let unsupported = [
            ("--partition", "PostgreSQL or MySQL", is_sqlite && load.partition.is_some()),
            (
                "--degraded uncommitted",
                "PostgreSQL or MySQL",
                is_sqlite && load.degraded == Some(Degraded::Uncommitted),
            ),
            ("--layout", "MySQL", !is_mysql && load.layout.is_some()),
            ("--velmie-stand-in", "MySQL", !is_mysql && load.velmie_stand_in),
        ];
        match unsupported.iter().find(|(_, _, is_set)| *is_set) {
            Some((option, required, _)) => Err(Error::invalid(format!(
                "this database does not support {option}; it requires {required}"
            ))),
            None => Ok(()),
        }
    }
}

/// The database operations that scenarios need.
#[async_trait]
pub(crate) trait Backend: Send + Sync {
    /// The name of the schema, database or file.
    fn name(&self) -> &str;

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

    /// Reads the counters that the server updates immediately.
    async fn activity(&self) -> Result<Activity, Error> {
        Ok(Activity::default())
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

/// The cumulative counters that a server reports. [`Run`](crate::Run) describes them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) cpu_micros: Option<u64>,
    pub(crate) log_bytes: Option<u64>,
    pub(crate) statements: Option<u64>,
    pub(crate) transactions: Option<u64>,
    pub(crate) dead_rows: Option<u64>,
}

/// Cumulative counters that exclude the queries that read them. [`Usage`](crate::Usage) describes them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Activity {
    pub(crate) statements: Option<u64>,
    pub(crate) log_bytes: Option<u64>,
    pub(crate) binlog_bytes: Option<u64>,
}
