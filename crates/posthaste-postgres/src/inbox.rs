//! The inbox's upkeep; noting messages is the core's.

use std::time::Duration;

use posthaste::Error;

use crate::store::handle::PostgresStore;

impl PostgresStore {
    /// Deletes up to `limit` inbox entries older than `older_than`, oldest first, and returns the count. Keep entries
    /// until the latest possible redelivery, including redrives.
    ///
    /// # Errors
    /// If the database is unavailable, the inbox table is missing, or the user lacks privileges.
    ///
    /// # Cancel safety
    /// The deletion is atomic.
    pub async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        let inner = self.inner().await?;
        Ok(inner.purge_old(&inner.sql.purge_inbox, older_than, limit).await?.rows)
    }
}
