//! The connection pools that several outboxes share.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use posthaste::Error;
use posthaste_mysql::{MySqlOptions, MySqlPools, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresPools, PostgresStore};
use posthaste_sqlite::{SqliteOptions, SqlitePools, SqliteStore};

/// One bounded pool and one listener per database. A pool is created for its first store and closed with its last.
#[derive(Debug, Clone)]
pub(crate) struct Pools {
    max_connections: usize,
    postgres: Arc<PostgresPools>,
    mysql: Arc<MySqlPools>,
    sqlite: Arc<SqlitePools>,
    long_queries: Arc<OnceLock<Self>>,
}

impl Pools {
    pub(crate) const DEFAULT_MAX_CONNECTIONS: usize = 16;

    /// `max_connections` applies to each database and includes the listener. It must be from 2 to 1,024.
    pub(crate) fn new(max_connections: Option<usize>) -> Self {
        let max_connections = max_connections.unwrap_or(Self::DEFAULT_MAX_CONNECTIONS);
        Self {
            max_connections,
            postgres: Arc::default(),
            mysql: Arc::default(),
            sqlite: Arc::default(),
            long_queries: Arc::default(),
        }
    }

    /// The pools for stores with a long query timeout. They are separate, because a connection keeps its pool's timeout.
    pub(super) fn for_long_queries(&self) -> Self {
        self.long_queries.get_or_init(|| Self::new(Some(self.max_connections))).clone()
    }

    pub(super) fn postgres_store(&self, options: PostgresOptions) -> Result<PostgresStore, Error> {
        let pool = self.postgres.get(&options, self.max_connections)?;
        PostgresStore::in_pool(options, &pool)
    }

    pub(super) fn mysql_store(&self, options: MySqlOptions) -> Result<MySqlStore, Error> {
        let pool = self.mysql.get(&options, self.max_connections)?;
        MySqlStore::in_pool(options, &pool)
    }

    pub(super) fn sqlite_store(&self, path: &Path, options: SqliteOptions) -> Result<SqliteStore, Error> {
        self.sqlite.open(path, options, self.max_connections)
    }
}
