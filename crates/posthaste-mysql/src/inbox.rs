//! The inbox's upkeep; noting messages is the core's.

use std::time::Duration;

use posthaste::Error;

use crate::store::handle::MySqlStore;

impl MySqlStore {
    /// Deletes up to `limit` inbox entries older than `older_than`, oldest first, and returns the count. Keep entries
    /// until the latest possible redelivery, including redrives.
    ///
    /// # Errors
    /// If the database is unavailable, the inbox table is missing, or the user lacks privileges.
    ///
    /// # Cancel safety
    /// Completed deletions are not rolled back.
    pub async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        Ok(self.0.purge_inbox(older_than, limit).await?.rows)
    }
}
