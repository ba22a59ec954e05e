//! Deletes old inbox entries from any kind of database. It needs no outbox.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::Error;
use posthaste_mysql::MySqlStore;
use posthaste_postgres::PostgresStore;
use posthaste_sqlite::SqliteStore;

#[async_trait]
pub(crate) trait InboxRetention: Send + Sync {
    /// Deletes up to `limit` of the oldest expired entries, and returns their number.
    async fn delete_expired(&self, older_than: Duration, limit: usize) -> Result<usize, Error>;
}

#[async_trait]
impl InboxRetention for PostgresStore {
    async fn delete_expired(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        self.purge_inbox(older_than, limit).await
    }
}

#[async_trait]
impl InboxRetention for MySqlStore {
    async fn delete_expired(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        self.purge_inbox(older_than, limit).await
    }
}

#[async_trait]
impl InboxRetention for SqliteStore {
    async fn delete_expired(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        self.purge_inbox(older_than, limit).await
    }
}
