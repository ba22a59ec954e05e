//! The contents of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use crate::health::RelayReport;
use crate::id::MessageId;
use crate::message::Message;
use crate::record::{Key, Lane, Position, Record};
use crate::store::RelayId;
use crate::validate::MAX_DELAY;

/// The primary key of a row.
pub(super) type RowKey = (Lane, Position);

/// The position of each key's first scheduled row, which blocks the key's later rows.
pub(super) type Blockers = BTreeMap<Key, Position>;

/// The outbox: its messages, its lanes, and its relays.
pub(super) struct Table {
    /// The committed messages.
    pub(super) rows: BTreeMap<RowKey, Row>,
    /// An index of the committed messages by id.
    pub(super) ids: BTreeMap<MessageId, RowKey>,
    /// The idempotency keys of committed messages, and when they were enqueued. They outlive their message.
    pub(super) keys: BTreeMap<String, SystemTime>,
    /// The ids and idempotency keys that open transactions have reserved, with the transaction's number.
    pub(super) open_ids: BTreeMap<MessageId, u64>,
    pub(super) open_keys: BTreeMap<String, u64>,
    /// The committed and the uncommitted inbox entries: consumer and message id.
    pub(super) inbox: BTreeSet<(String, String)>,
    pub(super) open_inbox: BTreeSet<(String, String)>,
    /// The positions assigned to open transactions.
    pub(super) open_positions: BTreeSet<Position>,
    /// The lanes; the index is the lane's number.
    pub(super) lanes: Vec<LaneRow>,
    /// The holder and expiry time of the maintenance lease.
    pub(super) maintenance_lease: Option<(RelayId, SystemTime)>,
    /// The registered relays.
    pub(super) relays: BTreeMap<RelayId, Relay>,
    /// Every destination that a relay has served, by name.
    pub(super) destinations: BTreeMap<String, Destination>,
    last_position: i64,
    last_transaction: u64,
}

/// A stored message.
pub(super) struct Row {
    pub(super) record: Record,
    pub(super) status: Status,
    /// For a pending row, when it is due. For a dead row, since when it has parked its key.
    pub(super) next_attempt_at: Option<SystemTime>,
    /// When it was processed or dead-lettered.
    pub(super) settled_at: Option<SystemTime>,
    pub(super) last_error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Pending,
    Processed,
    Dead,
}

/// A lane, and who holds it.
#[derive(Default)]
pub(super) struct LaneRow {
    /// For each destination for which it was ever held.
    pub(super) holds: BTreeMap<String, Assignment>,
    /// Incremented whenever records go on that were blocked by a dead one.
    pub(super) revision: i64,
}

/// A lane's owner for one destination.
pub(super) struct Assignment {
    pub(super) owner: Option<RelayId>,
    /// Incremented by every change of owner.
    pub(super) token: i64,
}

pub(super) struct Relay {
    pub(super) name: String,
    pub(super) leased_until: SystemTime,
    pub(super) destinations: Vec<String>,
    pub(super) unrouted: u64,
    /// Its latest report, and when that was stored.
    pub(super) report: Option<(RelayReport, SystemTime)>,
}

pub(super) struct Destination {
    /// The start of its range of tokens, so that two destinations never share a token.
    pub(super) first_token: i64,
    pub(super) paused_at: Option<SystemTime>,
}

impl Table {
    pub(super) fn new(lanes: u16) -> Self {
        Self {
            rows: BTreeMap::new(),
            ids: BTreeMap::new(),
            keys: BTreeMap::new(),
            open_ids: BTreeMap::new(),
            open_keys: BTreeMap::new(),
            inbox: BTreeSet::new(),
            open_inbox: BTreeSet::new(),
            open_positions: BTreeSet::new(),
            lanes: (0..lanes).map(|_| LaneRow::default()).collect(),
            maintenance_lease: None,
            relays: BTreeMap::new(),
            destinations: BTreeMap::new(),
            last_position: 0,
            last_transaction: 0,
        }
    }

    pub(super) fn lane_count(&self) -> u16 {
        u16::try_from(self.lanes.len()).unwrap_or(u16::MAX)
    }

    /// The lane of a message, by its key or else by its id. The result is the same in every process and version.
    pub(super) fn lane_of(&self, message: &Message) -> Lane {
        let hash = if message.aggregate_id().is_empty() {
            fnv1a(message.id().as_uuid().as_bytes())
        } else {
            // Names cannot contain NUL, so different keys give different strings.
            fnv1a(format!("{}\0{}", message.aggregate_type(), message.aggregate_id()).as_bytes())
        };
        let lane = hash % u64::from(self.lane_count());
        Lane(u16::try_from(lane).unwrap_or_default())
    }

    pub(super) fn next_position(&mut self) -> Position {
        self.last_position += 1;
        let position = Position::from_sequence(self.last_position);
        self.open_positions.insert(position);
        position
    }

    /// The visibility watermark: the position before the first one that belongs to an open transaction.
    pub(super) fn watermark(&self) -> Position {
        let first_open = self.open_positions.first().map(|open| open.major);
        Position::from_sequence(first_open.map_or(self.last_position, |open| open - 1))
    }

    /// The highest position assigned so far.
    pub(super) fn horizon(&self) -> Position {
        Position::from_sequence(self.last_position)
    }

    pub(super) fn next_transaction(&mut self) -> u64 {
        self.last_transaction += 1;
        self.last_transaction
    }

    pub(super) fn insert(&mut self, row: Row) {
        let row_key = row.row_key();
        self.ids.insert(row.record.id, row_key);
        self.rows.insert(row_key, row);
    }

    /// Deletes a row.
    pub(super) fn remove(&mut self, row_key: RowKey) {
        self.unpark(row_key);
        if let Some(row) = self.rows.remove(&row_key) {
            self.ids.remove(&row.record.id);
        }
    }

    /// Unparks the row's key if the row is dead and parks it. A relay may have skipped the key's later rows, so the
    /// lane's revision changes to make it read them before any new ones.
    pub(super) fn unpark(&mut self, row_key: RowKey) {
        if let Some(row) = self.rows.get_mut(&row_key)
            && row.status == Status::Dead
            && row.next_attempt_at.take().is_some()
        {
            self.increment_revision(row_key.0);
        }
    }

    /// Increments a lane's revision, which makes the relay read the lane from its start.
    pub(super) fn increment_revision(&mut self, lane: Lane) {
        if let Some(lane) = self.lanes.get_mut(usize::from(lane.0)) {
            lane.revision += 1;
        }
    }

    /// All rows, oldest first.
    pub(super) fn row_keys_by_age(&self) -> Vec<RowKey> {
        let mut row_keys: Vec<_> = self.rows.keys().copied().collect();
        row_keys.sort_unstable_by_key(|(_, position)| *position);
        row_keys
    }

    pub(super) fn blockers(&self) -> Blockers {
        let mut earliest = Blockers::new();
        for row in self.rows.values().filter(|row| row.next_attempt_at.is_some()) {
            if let Some(key) = row.record.key() {
                // A key's rows are all in one lane, so they are visited in order.
                earliest.entry(key.clone()).or_insert(row.record.position);
            }
        }
        earliest
    }

    /// Whether a relay's lease is valid.
    pub(super) fn is_live(&self, relay: RelayId, now: SystemTime) -> bool {
        self.relays.get(&relay).is_some_and(|relay| relay.leased_until > now)
    }

    /// Whether the relay owns the lane with this token. It may still write after its lease has expired, until another
    /// relay acquires the lane.
    pub(super) fn holds(&self, relay: RelayId, lane: Lane, token: i64) -> bool {
        let row = self.lanes.get(usize::from(lane.0));
        let mut holds = row.into_iter().flat_map(|row| row.holds.values());
        holds.any(|held| held.owner == Some(relay) && held.token == token)
    }

    /// The row with this primary key, if it is pending and has this id.
    pub(super) fn pending(&mut self, row_key: RowKey, id: MessageId) -> Option<&mut Row> {
        self.rows.get_mut(&row_key).filter(|row| row.record.id == id && row.status == Status::Pending)
    }

    /// Counts the lanes whose owner matches, for one destination or for any.
    pub(super) fn count_held(&self, by: impl Fn(RelayId) -> bool, destination: Option<&str>) -> usize {
        let is_held = |(name, held): (&String, &Assignment)| {
            held.owner.is_some_and(&by) && destination.is_none_or(|one| one == name)
        };
        self.lanes.iter().filter(|row| row.holds.iter().any(is_held)).count()
    }
}

impl Row {
    pub(super) fn row_key(&self) -> RowKey {
        (self.record.lane, self.record.position)
    }

    /// Pending and not scheduled. It may still be blocked by an earlier row.
    pub(super) fn is_ready(&self) -> bool {
        self.status == Status::Pending && self.next_attempt_at.is_none()
    }

    /// Pending, scheduled and due. It may still be blocked by an earlier row.
    pub(super) fn is_due(&self, now: SystemTime) -> bool {
        self.status == Status::Pending && self.next_attempt_at.is_some_and(|at| at <= now)
    }

    /// The position of its key's first scheduled row, if that precedes it.
    pub(super) fn blocked_at(&self, blockers: &Blockers) -> Option<Position> {
        let earliest = *blockers.get(self.record.key()?)?;
        (earliest < self.record.position).then_some(earliest)
    }

    /// Whether it was settled more than `age` ago.
    pub(super) fn settled_before(&self, age: Duration, now: SystemTime) -> bool {
        self.settled_at.is_some_and(|at| is_older(at, age, now))
    }
}

impl Assignment {
    pub(super) fn change_owner(&mut self, owner: Option<RelayId>) {
        self.owner = owner;
        self.token += 1;
    }
}

pub(super) fn is_older(time: SystemTime, age: Duration, now: SystemTime) -> bool {
    now.duration_since(time).is_ok_and(|passed| passed > age)
}

/// The time after a delay, which is limited to ten years.
pub(super) fn deadline(now: SystemTime, after: Duration) -> SystemTime {
    now + after.min(MAX_DELAY)
}

/// FNV-1a, 64 bits.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_fnv1a() {
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
    }
}
