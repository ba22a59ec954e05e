//! The [`Backend`] implementation.

use std::time::Duration;

use async_trait::async_trait;

use super::MemoryStore;
use crate::admin::{Admin, Overdue};
use crate::error::Error;
use crate::internal::backend::{Backend, FailedIds};

#[async_trait]
impl Backend for MemoryStore {
    async fn shorten_leases(&self, _own_period: Duration) -> Result<(), Error> {
        self.table().leases.shorten(self.clock.now());
        Ok(())
    }

    async fn overdue(&self, rows: u32, _has_blocked: bool) -> Result<Overdue, Error> {
        Ok(Overdue { age: self.oldest_overdue_age(rows).await?, ..Overdue::default() })
    }

    async fn failed_ids(&self, _rows: u32) -> Result<FailedIds, Error> {
        let ids =
            self.table().rows.values().filter(|row| row.has_failed()).map(|row| row.record.id).collect();
        Ok(FailedIds { ids, ..FailedIds::default() })
    }

    async fn revisions(&self) -> Result<Vec<i64>, Error> {
        Ok(self.table().revisions.clone())
    }
}
