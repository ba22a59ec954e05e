//! The records in memory, in one sorted queue per key. Only the first record of a key can be dispatched.

mod quota;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use hashbrown::HashMap;

pub(super) use self::quota::{Capacity, Quota};
use super::protocol::{Attempt, Ticket};
use crate::id::MessageId;
use crate::record::{Key, Lane, Position, Record};
use crate::relay::config::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Waits for an earlier record of its key.
    Queued,
    /// In the ready queue of its destination.
    Ready,
    InFlight,
    /// The attempt has ended. The entry stays until no fetch can return the record any more.
    Finished,
}

/// What is known about a buffered record even after its payload is dropped.
#[derive(Debug, Clone)]
pub(super) struct Metadata {
    pub(super) lane: Lane,
    pub(super) position: Position,
    pub(super) key: Option<Key>,
    pub(super) to: usize,
    pub(super) scheduled: bool,
    /// Its lane was reset after it was admitted, so its position may now belong to another row.
    pub(super) outdated: bool,
}

#[derive(Debug)]
struct Entry {
    metadata: Metadata,
    record: Option<Arc<Record>>,
    serial: u64,
    token: i64,
    stage: Stage,
    suspect: bool,
}

#[derive(Debug)]
struct KeyQueue {
    /// The record that is in flight, or whose failure is being persisted.
    active: Option<MessageId>,
    waiting: VecDeque<(Position, MessageId)>,
    /// The destination whose quota counts this key.
    counted_by: usize,
}

impl KeyQueue {
    fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.active.is_some())
    }

    fn ids(&self) -> impl DoubleEndedIterator<Item = MessageId> {
        self.active.into_iter().chain(self.waiting.iter().map(|(_, id)| *id))
    }
}

#[derive(Debug)]
struct Share {
    quota: Quota,
    /// Suspects come first.
    ready: VecDeque<MessageId>,
    in_flight: usize,
}

#[derive(Debug)]
pub(super) struct Buffer {
    entries: HashMap<MessageId, Entry>,
    keys: HashMap<Key, KeyQueue>,
    /// Keys that admit nothing until this record has left. See [`Self::suspend_key`].
    suspended: HashMap<Key, MessageId>,
    shares: Vec<Share>,
    serial: u64,
}

impl Buffer {
    pub(super) fn new(config: &Config) -> Self {
        let share = |to| Share { quota: Quota::new(config, to), ready: VecDeque::new(), in_flight: 0 };
        let shares = (0..config.destinations.len()).map(share).collect();
        Self { entries: HashMap::new(), keys: HashMap::new(), suspended: HashMap::new(), shares, serial: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn contains(&self, id: MessageId) -> bool {
        self.entries.contains_key(&id)
    }

    /// All records, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Metadata> {
        self.entries.values().map(|entry| &entry.metadata)
    }

    pub(super) fn get(&self, ticket: Ticket) -> Option<&Metadata> {
        self.entries
            .get(&ticket.id)
            .filter(|entry| entry.serial == ticket.serial)
            .map(|entry| &entry.metadata)
    }

    pub(super) fn uses_token(&self, lane: Lane, token: i64) -> bool {
        self.entries.values().any(|entry| entry.metadata.lane == lane && entry.token == token)
    }

    pub(super) fn quota(&self, to: usize) -> &Quota {
        &self.shares[to].quota
    }

    pub(super) fn in_flight(&self) -> usize {
        self.shares.iter().map(|share| share.in_flight).sum()
    }

    pub(super) fn in_flight_to(&self, to: usize) -> usize {
        self.shares[to].in_flight
    }

    pub(super) fn is_in_flight(&self, ticket: Ticket) -> bool {
        self.entries
            .get(&ticket.id)
            .is_some_and(|entry| entry.serial == ticket.serial && entry.stage == Stage::InFlight)
    }

    pub(super) fn has_ready(&self, to: usize) -> bool {
        !self.shares[to].ready.is_empty()
    }

    pub(super) fn has_suspect(&self, to: usize) -> bool {
        self.shares[to].ready.front().is_some_and(|id| self.entries[id].suspect)
    }

    /// How many more records of a key may be buffered for a destination. A congested destination takes none that would
    /// wait for another destination.
    pub(super) fn key_room(&self, key: &Key, to: usize) -> usize {
        if self.suspended.contains_key(key) {
            return 0;
        }
        let quota = self.quota(to);
        let Some(queue) = self.keys.get(key) else { return quota.key_limit() };
        let waits_elsewhere =
            || queue.ids().next_back().is_some_and(|id| self.entries[&id].metadata.to != to);
        if quota.is_congested() && waits_elsewhere() {
            0
        } else {
            quota.key_limit().saturating_sub(queue.len())
        }
    }

    /// Handles a buffered record that a fetch returned again after a reset. If its attempt has ended, the row may have been
    /// settled and replayed since, so its key has no room until the record leaves. Returns whether that is the case.
    pub(super) fn suspend_key(&mut self, id: MessageId) -> bool {
        let entry =
            self.entries.get(&id).filter(|entry| entry.metadata.outdated && entry.stage == Stage::Finished);
        let Some(key) = entry.and_then(|entry| entry.metadata.key.clone()) else { return false };
        self.suspended.insert(key, id);
        true
    }

    /// The destination of the last buffered record of a key.
    pub(super) fn last_destination(&self, key: &Key) -> Option<usize> {
        Some(self.entries[&self.keys.get(key)?.ids().next_back()?].metadata.to)
    }

    pub(super) fn insert(&mut self, record: Record, to: usize, token: i64) {
        let Record { id, lane, position, held_back: scheduled, .. } = record;
        let metadata =
            Metadata { lane, position, key: record.key().cloned(), to, scheduled, outdated: false };
        self.shares[to].quota.add(record.size());
        self.serial += 1;
        let (record, serial) = (Some(Arc::new(record)), self.serial);
        self.entries
            .insert(id, Entry { metadata, record, serial, token, stage: Stage::Queued, suspect: false });
        self.enqueue(id);
    }

    fn enqueue(&mut self, id: MessageId) {
        let Metadata { position, to, ref key, .. } = self.entries[&id].metadata;
        let Some(key) = key else { return self.set_stage(id, Stage::Ready) };
        let queue = self.keys.entry(key.clone()).or_insert_with(|| {
            self.shares[to].quota.add_key();
            KeyQueue { active: None, waiting: VecDeque::new(), counted_by: to }
        });
        queue.active.take_if(|active| *active == id);
        // Not always the end: a transaction can commit after a later one.
        let index = queue.waiting.partition_point(|(other, _)| *other <= position);
        queue.waiting.insert(index, (position, id));
        if queue.active.is_none() {
            let (first, second) = (queue.waiting[0].1, queue.waiting.get(1).copied());
            if let Some((_, displaced)) = second.filter(|_| index == 0) {
                self.set_stage(displaced, Stage::Queued);
            }
            self.set_stage(first, Stage::Ready);
        }
    }

    /// The only place where the stage, the ready queues and the in-flight counts change together.
    fn set_stage(&mut self, id: MessageId, stage: Stage) {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.stage != stage) else { return };
        let (share, suspect) = (&mut self.shares[entry.metadata.to], entry.suspect);
        match std::mem::replace(&mut entry.stage, stage) {
            Stage::Ready => {
                share.ready.iter().position(|other| *other == id).and_then(|index| share.ready.remove(index));
            }
            Stage::InFlight => share.in_flight -= 1,
            Stage::Queued | Stage::Finished => {}
        }
        match stage {
            Stage::Ready if suspect => {
                share.ready.insert(share.ready.partition_point(|other| self.entries[other].suspect), id);
            }
            Stage::Ready => share.ready.push_back(id),
            Stage::InFlight => share.in_flight += 1,
            Stage::Queued | Stage::Finished => {}
        }
    }

    /// Starts the next record of a destination. Keys are served round-robin.
    pub(super) fn start(&mut self, to: usize) -> Option<Attempt> {
        let id = *self.shares[to].ready.front()?;
        self.set_stage(id, Stage::InFlight);
        let entry = &self.entries[&id];
        if let Some(queue) = entry.metadata.key.as_ref().and_then(|key| self.keys.get_mut(key)) {
            queue.active = queue.waiting.pop_front().map(|(_, first)| first);
            debug_assert_eq!(queue.active, Some(id), "only the first record of a key is ready");
        }
        let ticket = Ticket { id, serial: entry.serial };
        Some(Attempt {
            ticket,
            record: entry.record.clone()?,
            to,
            token: entry.token,
            suspect: entry.suspect,
        })
    }

    /// Ends an attempt. The key stays stopped until `resume_key`, `requeue` or `remove`.
    pub(super) fn finish(&mut self, id: MessageId) {
        self.set_stage(id, Stage::Finished);
    }

    /// Returns a record that was not delivered to its queue.
    pub(super) fn requeue(&mut self, id: MessageId) {
        self.set_stage(id, Stage::Queued);
        self.enqueue(id);
    }

    pub(super) fn drop_payload(&mut self, id: MessageId) {
        if let Some(entry) = self.entries.get_mut(&id)
            && let Some(record) = entry.record.take()
        {
            self.shares[entry.metadata.to].quota.remove_payload(record.size());
        }
    }

    /// Lets the next record of the key start, if this one has stopped it.
    pub(super) fn resume_key(&mut self, id: MessageId) {
        let Some(key) = self.entries.get(&id).and_then(|entry| entry.metadata.key.as_ref()) else { return };
        let Some(queue) =
            self.keys.get_mut(key).filter(|queue| queue.active.is_none_or(|active| active == id))
        else {
            return;
        };
        queue.active = None;
        if let Some(&(_, next)) = queue.waiting.front() {
            self.set_stage(next, Stage::Ready);
        } else {
            self.shares[queue.counted_by].quota.remove_key();
            self.keys.remove(key);
        }
    }

    /// Removes a record that is not waiting in a key's queue.
    pub(super) fn remove(&mut self, id: MessageId) {
        self.finish(id);
        self.drop_payload(id);
        self.resume_key(id);
        if let Some(entry) = self.entries.remove(&id) {
            self.shares[entry.metadata.to].quota.remove_row();
            if let Some(key) = entry.metadata.key.filter(|key| self.suspended.get(key) == Some(&id)) {
                self.suspended.remove(&key);
            }
        }
    }

    /// Removes the waiting records of a key from a position on. Returns the first and last position removed.
    pub(super) fn truncate(&mut self, key: &Key, from: Position) -> Option<(Position, Position)> {
        let waiting = &mut self.keys.get_mut(key)?.waiting;
        let removed = waiting.split_off(waiting.partition_point(|(position, _)| *position < from));
        removed.iter().for_each(|(_, id)| self.remove(*id));
        Some((removed.front()?.0, removed.back()?.0))
    }

    /// Removes the records of a lane that have not started, and marks the others as outdated.
    pub(super) fn reset_lane(&mut self, lane: Lane) {
        let mut unstarted = Vec::new();
        for (id, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.metadata.lane == lane) {
            entry.metadata.outdated = true;
            if matches!(entry.stage, Stage::Queued | Stage::Ready) {
                unstarted.push((*id, entry.metadata.key.clone()));
            }
        }
        for (id, key) in unstarted {
            key.and_then(|key| self.truncate(&key, Position::START));
            self.remove(id);
        }
    }

    /// Removes, from a lane that was just reset, the records that match by token and by whether they are in flight.
    /// Returns the attempts to cancel.
    pub(super) fn abandon(
        &mut self,
        lane: Lane,
        matches: impl Fn(i64, bool) -> bool,
    ) -> Vec<(Ticket, usize)> {
        let mut found: Vec<_> = (self.entries.iter())
            .filter(|(_, entry)| {
                entry.metadata.lane == lane && matches(entry.token, entry.stage == Stage::InFlight)
            })
            .map(|(id, entry)| (Ticket { id: *id, serial: entry.serial }, entry.metadata.to))
            .collect();
        found.sort_unstable_by_key(|(ticket, _)| ticket.serial);
        let cancelled = found.iter().copied().filter(|(ticket, _)| self.is_in_flight(*ticket)).collect();
        found.iter().for_each(|(ticket, _)| self.remove(ticket.id));
        cancelled
    }

    /// Updates the congestion states. Returns, for each key that takes too much of a congested share, the first record
    /// to evict.
    pub(super) fn excess(&mut self, now: Instant) -> Vec<Metadata> {
        if !self.shares.iter_mut().fold(false, |any, share| share.quota.tick(now) | any) {
            return Vec::new();
        }
        let first_excess = |queue: &KeyQueue| {
            let mut records = queue.ids().map(|id| &self.entries[&id].metadata).enumerate();
            let (head, mut is_mixed) = (records.next()?.1.to, false);
            let (_, first) = records.find(|(index, record)| {
                let quota = self.quota(record.to);
                is_mixed |= record.to != head;
                quota.is_congested() && (is_mixed || *index >= quota.key_limit())
            })?;
            Some(first.clone())
        };
        let mut excess: Vec<_> = self.keys.values().filter_map(first_excess).collect();
        excess.sort_unstable_by_key(|record| record.position);
        excess
    }

    pub(super) fn timeouts(&self) -> impl Iterator<Item = Instant> {
        self.shares.iter().filter_map(|share| share.quota.timeout())
    }

    /// Marks the ready records for whose lane `choose` returns `true` as suspects.
    pub(super) fn mark_suspects(&mut self, mut choose: impl FnMut(Lane) -> bool) {
        for share in &mut self.shares {
            for id in &share.ready {
                if let Some(entry) = self.entries.get_mut(id) {
                    entry.suspect = entry.suspect || choose(entry.metadata.lane);
                }
            }
            share.ready.make_contiguous().sort_by_key(|id| !self.entries[id].suspect);
        }
    }

    pub(super) fn clear_suspects(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.suspect = false);
    }

    /// Asserts the invariants.
    pub(super) fn check(&self) {
        for (to, share) in self.shares.iter().enumerate() {
            let entries = || self.entries.values().filter(|entry| entry.metadata.to == to);
            let count = |stage| entries().filter(|entry| entry.stage == stage).count();
            share.quota.check(
                entries().count(),
                entries().filter_map(|entry| entry.record.as_deref()).map(Record::size).sum(),
            );
            assert_eq!((share.ready.len(), share.in_flight), (count(Stage::Ready), count(Stage::InFlight)));
        }
        for queue in self.keys.values() {
            assert!(queue.len() > 0 && queue.waiting.iter().is_sorted_by_key(|(position, _)| position));
            for (index, id) in queue.ids().enumerate() {
                assert_eq!(
                    self.entries[&id].stage == Stage::Queued,
                    index > 0,
                    "only a key's first record proceeds"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::test_record;

    #[test]
    fn a_lost_lane_leaves_nothing_buffered_and_its_tickets_are_void() {
        let (mut buffer, record) = (Buffer::new(&Config::with_window(8)), test_record(1));
        buffer.insert(record.clone(), 0, 7);
        let ticket = buffer.start(0).unwrap().ticket;
        buffer.finish(ticket.id);
        buffer.reset_lane(Lane(0));
        assert!(buffer.abandon(Lane(0), |_, _| true).is_empty());
        assert_eq!(buffer.len(), 0);
        buffer.insert(record, 0, 8);
        assert!(buffer.get(ticket).is_none() && buffer.has_ready(0));
        buffer.check();
    }
}
