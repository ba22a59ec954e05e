//! Settings of a store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use posthaste::internal::schema::default_additions;
use posthaste::{Clock, SystemClock};

/// Settings for a [`SqliteStore`](crate::SqliteStore).
///
/// ```
/// use posthaste_sqlite::SqliteOptions;
///
/// let options = SqliteOptions::default().table("events").create(true);
/// assert_eq!(options.table, "events");
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct SqliteOptions {
    /// The name of the outbox table, 1 to 63 bytes. The side tables and indexes are named after it
    /// (`<table>_lane`, …). Default: `outbox`.
    pub table: String,
    /// Whether to create the database file if it is missing. Default: `false`.
    pub create: bool,
    /// The search indexes and the history with which a new outbox is created. They do not affect an existing one.
    /// Default: [`Addition::DEFAULT`](posthaste::Addition::DEFAULT).
    pub additions: Vec<String>,
    /// Whether to open the file read-only. Default: `false`.
    pub read_only: bool,
    /// How long to wait while another connection writes. Default: 5 s.
    pub busy_timeout: Duration,
    /// Timeout for one operation, including lock waits. Default: 15 s.
    pub time_limit: Duration,
    /// The durability of the store's commits. Default: [`Synchronous::Normal`].
    pub synchronous: Synchronous,
    /// How large the write-ahead log may become, in bytes, before the store truncates it. Default: 64 MiB.
    pub wal_limit: u64,
    /// The clock for leases, delays and retries. Default: the system clock.
    pub clock: Arc<dyn Clock>,
}

/// The `PRAGMA synchronous` level for the store's own writes. It does not affect producers' connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Synchronous {
    /// Commits are not synced. A power failure cannot corrupt the database, but may undo recent settles and cause
    /// duplicates.
    #[default]
    Normal,
    /// Each commit is synced to disk.
    Full,
}

impl SqliteOptions {
    /// Sets the name of the outbox table.
    pub fn table(mut self, table: impl Into<String>) -> Self {
        self.table = table.into();
        self
    }

    /// Sets whether to create a missing database file.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// Sets the additions of a new outbox. An empty list gives a lean one.
    pub fn additions(mut self, names: &[&str]) -> Self {
        self.additions = names.iter().map(|&name| name.to_owned()).collect();
        self
    }

    /// Sets whether to open the file read-only.
    pub fn read_only(mut self, read_only: bool) -> Self {
        self.read_only = read_only;
        self
    }

    /// Sets how long to wait while another connection writes.
    pub fn busy_timeout(mut self, timeout: Duration) -> Self {
        self.busy_timeout = timeout;
        self
    }

    /// Sets how long one operation may take.
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Sets the durability of the store's commits.
    pub fn synchronous(mut self, synchronous: Synchronous) -> Self {
        self.synchronous = synchronous;
        self
    }

    /// Sets how large the write-ahead log may become, in bytes, before the store truncates it.
    pub fn wal_limit(mut self, bytes: u64) -> Self {
        self.wal_limit = bytes;
        self
    }

    /// Sets the clock.
    pub fn with_clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = clock;
        self
    }
}

impl Default for SqliteOptions {
    fn default() -> Self {
        Self {
            table: "outbox".to_owned(),
            create: false,
            additions: default_additions(),
            read_only: false,
            busy_timeout: Duration::from_secs(5),
            time_limit: Duration::from_secs(15),
            synchronous: Synchronous::default(),
            wal_limit: 64 * 1024 * 1024,
            clock: Arc::new(SystemClock),
        }
    }
}

impl fmt::Debug for SqliteOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteOptions")
            .field("table", &self.table)
            .field("create", &self.create)
            .field("additions", &self.additions)
            .field("read_only", &self.read_only)
            .field("busy_timeout", &self.busy_timeout)
            .field("time_limit", &self.time_limit)
            .field("synchronous", &self.synchronous)
            .field("wal_limit", &self.wal_limit)
            .finish_non_exhaustive()
    }
}
