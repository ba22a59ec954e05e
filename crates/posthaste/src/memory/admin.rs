//! The [`Admin`] implementation.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;

use super::MemoryStore;
use super::ops::{repair, scan};
use super::row::{Row, Status};
use super::table::Table;
use crate::admin::{
    Admin, Count, DeadSelection, Expiry, ListFilter, MessageDetails, MessageInfo, Migration, Mode, Purge,
    PurgeReport, Purged, State, Stats,
};
use crate::error::Error;
use crate::health::StoredReport;
use crate::id::MessageId;
use crate::internal::backend;
use crate::internal::ops::{Counts, Waiting, selects_dead};
use crate::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use crate::ops::{self, Action};
use crate::support::FanOutSupport;

#[async_trait]
impl Admin for MemoryStore {
    /// Does nothing, because there is no schema.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        Ok(Vec::new())
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        Ok(Vec::new())
    }

    fn branching(&self) -> Option<FanOutSupport> {
        Some(backend::support(self.clone()))
    }

    fn migration_sql(&self) -> Vec<Migration> {
        Vec::new()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        Ok(counts(&self.table(), cap, self.clock.now()).stats)
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let mut count = Count::default();
        let table = self.table();
        table.rows.values().filter(|row| row.status == Status::Processed).for_each(|_| add(&mut count, cap));
        Ok(Some(count))
    }

    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        let now = self.clock.now();
        let table = self.table();
        let row = table.ids.get(&id).map(|row_key| &table.rows[row_key]);
        Ok(row.map(|row| table.details(row, &table.blockers(), now)))
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        Ok(self.change_dead(Action::Redrive, selection, mode))
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        Ok(self.change_dead(Action::Discard, selection, mode))
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        purge.check()?;
        let mut table = self.table();
        let now = self.clock.now();
        let processed = table.purge(Status::Processed, purge.older_than, purge.limit, now);
        let left = if purge.include_dead { purge.limit - processed } else { 0 };
        let dead = table.purge(Status::Dead, purge.older_than, left, now);
        Ok(Purged { processed: processed as u64, dead: dead as u64 })
    }

    async fn purge_expired(&self, expiry: &Expiry) -> Result<Option<PurgeReport>, Error> {
        let purge = expiry.to_purge()?;
        if !expiry.dead {
            return self.purge_with_report(&purge).await.map(Some);
        }
        let mut table = self.table();
        let now = self.clock.now();
        let mut expired = table.oldest_first(|row| {
            row.status == Status::Dead
                && row.next_attempt_at.is_none()
                && row.settled_before(purge.older_than, now)
        });
        expired.truncate(purge.limit);
        expired.iter().for_each(|row_key| table.remove(*row_key));
        Ok(Some(PurgeReport::new(Purged { processed: 0, dead: expired.len() as u64 }, 0)))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        Ok(scan(&self.table(), request, self.clock.now()))
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let mut table = self.table();
        let now = self.clock.now();
        let changed = targets.iter().filter(|target| repair(&mut table, action, target, now)).count();
        self.waker.wake();
        Ok(changed as u64)
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        Ok(Enqueued::from_sequence(mark, self.table().horizon().major))
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        self.table().leases.set_paused(destination, paused, self.clock.now())
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.table().revisions.iter_mut().for_each(|revision| *revision += 1);
        Ok(())
    }

    async fn oldest_overdue_age(&self, _rows: u32) -> Result<Option<Duration>, Error> {
        let table = self.table();
        let now = self.clock.now();
        let mut keys = std::collections::BTreeSet::new();
        let pending = table.rows.values().filter(|row| row.status == Status::Pending);
        let first_of_key = pending.filter(|row| row.record.key().is_none_or(|key| keys.insert(key)));
        Ok(first_of_key.filter_map(|row| now.duration_since(row.first_due()).ok()).max())
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        Ok(self.table().leases.relay_reports(self.clock.now()))
    }
}

pub(super) fn counts(table: &Table, cap: Option<u64>, now: SystemTime) -> Counts {
    let blockers = table.blockers();
    let mut stats = Stats { lanes_total: table.revisions.len(), ..Stats::default() };
    let mut waiting = Waiting::default();
    for row in table.rows.values() {
        match row.state(&blockers, now) {
            State::Ready => {
                add(&mut stats.ready, cap);
                let since = row.next_attempt_at.unwrap_or(row.record.enqueued_at);
                let age = now.duration_since(since).unwrap_or_default();
                stats.oldest_ready_age = stats.oldest_ready_age.max(Some(age));
            }
            State::Waiting => {
                add(&mut stats.waiting, cap);
                if row.blocked_at(&blockers).is_some() {
                    add(&mut stats.blocked, cap);
                }
                let reason = match row.next_attempt_at.filter(|at| *at > now) {
                    None => &mut waiting.blocked,
                    Some(_) if row.is_withdrawable(now) => &mut waiting.scheduled,
                    Some(_) => &mut waiting.backoff,
                };
                add(reason, cap);
            }
            State::Dead => add(&mut stats.dead, cap),
            State::Processed => {}
        }
    }
    stats.lanes_leased = table.leases.lanes_leased(now);
    stats.relays = table.leases.relay_infos(now);
    stats.destinations = table.leases.destination_infos(now);
    Counts { stats, waiting }
}

impl MemoryStore {
    /// Changes the selected dead rows, oldest first, and returns their number. A dry run has no limit.
    fn change_dead(&self, action: Action, selection: &DeadSelection, mode: Mode) -> u64 {
        let is_selected = |row: &Row| {
            if let DeadSelection::Ids(ids) = selection {
                return ids.contains(&row.record.id);
            }
            let error = row.last_error.as_deref().unwrap_or_default();
            selects_dead(selection, action, &row.record.event_type, error)
        };
        let mut table = self.table();
        let mut row_keys = table.oldest_first(|row| row.status == Status::Dead && is_selected(row));
        if let Mode::UpTo(limit) = mode {
            row_keys.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        if mode != Mode::DryRun {
            for &row_key in &row_keys {
                match action {
                    Action::Redrive => table.redrive(row_key, self.clock.now()),
                    _ => table.remove(row_key),
                }
            }
            self.waker.wake();
        }
        row_keys.len() as u64
    }
}

fn add(count: &mut Count, cap: Option<u64>) {
    if cap.is_some_and(|cap| count.count >= cap) {
        count.capped = true;
    } else {
        count.count += 1;
    }
}
