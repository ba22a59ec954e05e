//! The [`Backend`] implementation.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;

use super::MemoryStore;
use super::admin::counts;
use super::row::{Row, Status};
use crate::admin::{Admin, Overdue};
use crate::error::Error;
use crate::internal::backend::{Backend, DueRange, FailedIds};
use crate::internal::ops::Counts;

#[async_trait]
impl Backend for MemoryStore {
    async fn shorten_leases(&self, _own_period: Duration) -> Result<(), Error> {
        self.table().leases.shorten(self.clock.now());
        Ok(())
    }

    async fn counts(&self, cap: Option<u64>) -> Result<Counts, Error> {
        Ok(counts(&self.table(), cap, self.clock.now()))
    }

    async fn overdue(
        &self,
        rows: u32,
        _has_blocked: bool,
        window: Option<Duration>,
    ) -> Result<Overdue, Error> {
        let mut overdue = Overdue { age: self.oldest_overdue_age(rows).await?, ..Overdue::default() };
        let now = self.clock.now();
        let not_due = DueRange { after: Some(Duration::ZERO), until: window };
        for row in self.table().rows.values().filter(|row| is_due_in(row, not_due, now)) {
            overdue.backing_off += u64::from(row.has_failed());
            overdue.delayed += u64::from(!row.has_failed());
        }
        Ok(overdue)
    }

    async fn failed_ids(&self, _rows: u32, range: DueRange) -> Result<FailedIds, Error> {
        let now = self.clock.now();
        let mut found = FailedIds::default();
        for row in self.table().rows.values().filter(|row| is_due_in(row, range, now)) {
            found.examined += 1;
            if row.has_failed() {
                found.ids.push((row.record.id, now.duration_since(row.first_due()).unwrap_or_default()));
            }
        }
        Ok(found)
    }

    async fn revisions(&self) -> Result<Vec<i64>, Error> {
        Ok(self.table().revisions.clone())
    }
}

fn is_due_in(row: &Row, range: DueRange, now: SystemTime) -> bool {
    let Some(due) = row.next_attempt_at.filter(|_| row.status == Status::Pending) else { return false };
    let wait = due.duration_since(now).unwrap_or_default();
    range.after.is_none_or(|after| wait > after) && range.until.is_none_or(|until| wait <= until)
}
