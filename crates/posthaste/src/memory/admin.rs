//! The [`Admin`] implementation.

use std::time::SystemTime;

use async_trait::async_trait;

use super::MemoryStore;
use super::table::{Blockers, Destination, Relay, Row, RowKey, Status, Table};
use crate::admin::{
    Admin, Count, DeadSelection, DestinationInfo, ListFilter, MessageDetails, MessageInfo, Migration, Mode,
    Purge, Purged, RelayInfo, State, Stats, unknown_destination,
};
use crate::error::Error;
use crate::health::StoredReport;
use crate::id::MessageId;
use crate::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use crate::ops::{self, Action};
use crate::store::RelayId;

#[async_trait]
impl Admin for MemoryStore {
    /// Does nothing, because there is no schema.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        Ok(Vec::new())
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        Ok(Vec::new())
    }

    fn migration_sql(&self) -> Vec<Migration> {
        Vec::new()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        Ok(self.table().stats(cap, self.clock.now()))
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let mut count = Count::default();
        self.table()
            .rows
            .values()
            .filter(|row| row.status == Status::Processed)
            .for_each(|_| add(&mut count, cap));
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
        let mut table = self.table();
        let row_keys = table.dead(selection, mode);
        if mode != Mode::DryRun {
            for row_key in &row_keys {
                table.redrive(*row_key);
            }
            self.waker.wake();
        }
        Ok(row_keys.len() as u64)
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        let mut table = self.table();
        let row_keys = table.dead(selection, mode);
        if mode != Mode::DryRun {
            for row_key in &row_keys {
                table.remove(*row_key);
            }
            self.waker.wake();
        }
        Ok(row_keys.len() as u64)
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        purge.check()?;
        Ok(self.table().purge(purge, self.clock.now()))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        Ok(self.table().scan(request, self.clock.now()))
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let (mut table, now) = (self.table(), self.clock.now());
        let changed = targets.iter().filter(|target| table.repair(action, target.id, now)).count();
        self.waker.wake();
        Ok(changed as u64)
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        Ok(Enqueued::from_sequence(mark, self.table().horizon().major))
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        self.table().set_paused(destination, paused, self.clock.now())
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.table().lanes.iter_mut().for_each(|lane| lane.revision += 1);
        Ok(())
    }

    async fn relay_reports(&self) -> Result<Vec<StoredReport>, Error> {
        Ok(self.table().relay_reports(self.clock.now()))
    }
}

impl Table {
    fn stats(&self, cap: Option<u64>, now: SystemTime) -> Stats {
        let blockers = self.blockers();
        let mut stats = Stats { lanes_total: self.lanes.len(), ..Stats::default() };
        for row in self.rows.values() {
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
                }
                State::Dead => add(&mut stats.dead, cap),
                State::Processed => {}
            }
        }
        stats.lanes_leased = self.count_held(|owner| self.is_live(owner, now), None);
        stats.relays = self.relay_infos(now);
        stats.destinations = self.destination_infos(now);
        stats
    }

    fn relay_infos(&self, now: SystemTime) -> Vec<RelayInfo> {
        let info = |(id, relay): (&RelayId, &Relay)| RelayInfo {
            id: id.to_string(),
            name: relay.name.clone(),
            lanes: self.count_held(|owner| owner == *id, None),
            lease_left: relay.leased_until.duration_since(now).ok().filter(|left| !left.is_zero()),
            destinations: relay.destinations.clone(),
            unrouted: relay.unrouted,
        };
        self.relays.iter().map(info).collect()
    }

    fn destination_infos(&self, now: SystemTime) -> Vec<DestinationInfo> {
        let live = || self.relays.values().filter(|relay| relay.leased_until > now);
        let info = |(name, destination): (&String, &Destination)| DestinationInfo {
            name: name.clone(),
            paused_for: destination.paused_at.map(|at| now.duration_since(at).unwrap_or_default()),
            relays: live().filter(|relay| relay.destinations.contains(name)).count(),
            lanes: self.count_held(|owner| self.is_live(owner, now), Some(name)),
        };
        self.destinations.iter().map(info).collect()
    }

    fn set_paused(&mut self, name: &str, paused: bool, now: SystemTime) -> Result<bool, Error> {
        let known: Vec<_> = self.destinations.keys().cloned().collect();
        let Some(destination) = self.destinations.get_mut(name) else {
            return Err(unknown_destination(name, &known));
        };
        let changes = destination.paused_at.is_some() != paused;
        if changes {
            destination.paused_at = paused.then_some(now);
        }
        Ok(changes)
    }

    pub(super) fn details(&self, row: &Row, blockers: &Blockers, now: SystemTime) -> MessageDetails {
        let record = &row.record;
        let blocked_at = row.blocked_at(blockers).filter(|_| row.status == Status::Pending);
        MessageDetails {
            info: row.info(blockers, now),
            lane: record.lane,
            content_type: record.content_type.clone(),
            headers: record.headers.clone(),
            idempotency_key: record.idempotency_key.clone(),
            payload: record.payload.clone(),
            blocked_by: blocked_at.map(|position| self.rows[&(record.lane, position)].record.id),
        }
    }

    /// The selected dead rows, oldest first. A dry run has no limit.
    fn dead(&self, selection: &DeadSelection, mode: Mode) -> Vec<RowKey> {
        let mut row_keys = self.row_keys_by_age();
        row_keys.retain(|row_key| {
            let row = &self.rows[row_key];
            row.status == Status::Dead
                && match selection {
                    DeadSelection::Ids(ids) => ids.contains(&row.record.id),
                    DeadSelection::EventType(glob) => glob.matches(&row.record.event_type),
                    DeadSelection::All => true,
                }
        });
        if let Mode::UpTo(limit) = mode {
            row_keys.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        row_keys
    }

    pub(super) fn redrive(&mut self, row_key: RowKey) {
        self.unpark(row_key);
        self.increment_revision(row_key.0);
        if let Some(row) = self.rows.get_mut(&row_key) {
            row.status = Status::Pending;
            row.record.attempts = 0;
            row.settled_at = None;
        }
    }

    fn purge(&mut self, purge: &Purge, now: SystemTime) -> Purged {
        let processed = self.settled_before(Status::Processed, purge.older_than, purge.limit, now);
        let left = if purge.include_dead { purge.limit - processed.len() } else { 0 };
        let dead = self.settled_before(Status::Dead, purge.older_than, left, now);
        for row_key in processed.iter().chain(&dead) {
            self.remove(*row_key);
        }
        Purged { processed: processed.len() as u64, dead: dead.len() as u64 }
    }
}

impl Row {
    fn state(&self, blockers: &Blockers, now: SystemTime) -> State {
        match self.status {
            Status::Processed => State::Processed,
            Status::Dead => State::Dead,
            Status::Pending => {
                let waits = self.next_attempt_at.is_some_and(|at| at > now);
                if waits || self.blocked_at(blockers).is_some() { State::Waiting } else { State::Ready }
            }
        }
    }

    fn info(&self, blockers: &Blockers, now: SystemTime) -> MessageInfo {
        let record = &self.record;
        MessageInfo {
            id: record.id,
            state: self.state(blockers, now),
            event_type: record.event_type.clone(),
            aggregate_type: record.aggregate.aggregate_type().to_owned(),
            aggregate_id: record.aggregate.aggregate_id().to_owned(),
            attempts: record.attempts,
            enqueued_at: record.enqueued_at,
            next_attempt_at: self.next_attempt_at.filter(|_| self.status == Status::Pending),
            settled_at: self.settled_at,
            last_error: self.last_error.clone(),
        }
    }
}

fn add(count: &mut Count, cap: Option<u64>) {
    if cap.is_some_and(|cap| count.count >= cap) {
        count.capped = true;
    } else {
        count.count += 1;
    }
}
