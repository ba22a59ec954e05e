//! The inbox's upkeep; noting messages is the core's.

use std::time::Duration;

use posthaste::Error;
use rusqlite::params;

use crate::store::SqliteStore;

impl SqliteStore {
    /// Deletes up to `limit` inbox entries older than `older_than`, oldest first, and returns the count. Keep entries
    /// until the latest possible redelivery, including redrives.
    ///
    /// # Errors
    /// If the database is unavailable, the inbox table is missing, or the user lacks privileges.
    ///
    /// # Cancel safety
    /// The deletion is atomic.
    pub async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<usize, Error> {
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        self.connection
            .run(move |database| {
                database.write("purging the inbox", |step| {
                    step.execute(&step.sql.purge_inbox, params![limit, step.now.minus(older_than)])
                })
            })
            .await
    }
}
