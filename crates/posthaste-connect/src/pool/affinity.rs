//! Keeps each outbox of a large pool on one connection, its *home*.
//!
//! A PostgreSQL backend caches every table that it has used until it exits. If any connection served any outbox, the server
//! would hold each outbox's tables once per connection. So a call waits briefly for its home, and a connection that has
//! served too many outboxes is replaced.

use std::collections::HashSet;
use std::time::Duration;

use tokio::time::Instant;

/// A connection may always serve this many outboxes. A pool with no more than these needs no affinity.
pub(super) const FEW_OUTBOXES: usize = 64;
/// The longest wait for a home. A call that has run for this long is not waited for.
pub(super) const PATIENCE: Duration = Duration::from_millis(40);
/// The least time before a slot connects again only for the sake of affinity.
pub(super) const REOPEN_INTERVAL: Duration = Duration::from_secs(20);

/// What the slots of a pool are used for. Outboxes and slots are identified by their numbers.
pub(super) struct Affinity {
    outboxes: usize,
    /// The slots that have ever had a connection.
    homes: Vec<usize>,
    slots: Vec<Usage>,
}

#[derive(Default, Clone)]
struct Usage {
    /// The outbox of the last call and its start, unless that call was expected to be slow.
    call: Option<(usize, Instant)>,
    /// The outboxes that the slot's connection has served.
    served: HashSet<usize>,
    /// When the slot last began to connect.
    opened_at: Option<Instant>,
    /// Whether the last attempt to connect has failed or is still running.
    is_unconfirmed: bool,
}

impl Usage {
    fn may_reopen(&self, now: Instant) -> bool {
        self.opened_at.is_none_or(|at| now >= at + REOPEN_INTERVAL)
    }
}

impl Affinity {
    pub(super) fn new(size: usize) -> Self {
        Self { outboxes: 0, homes: Vec::new(), slots: vec![Usage::default(); size] }
    }

    pub(super) fn add_outbox(&mut self) {
        self.outboxes += 1;
    }

    pub(super) fn remove_outbox(&mut self) {
        self.outboxes -= 1;
    }

    pub(super) fn is_needed(&self) -> bool {
        self.outboxes > FEW_OUTBOXES
    }

    /// The home of an outbox, unless that slot has recently failed to connect.
    pub(super) fn home(&self, outbox: usize, now: Instant) -> Option<usize> {
        let home = self.homes[outbox.checked_rem(self.homes.len())?];
        let usage = &self.slots[home];
        let is_usable = !usage.is_unconfirmed || usage.may_reopen(now);
        is_usable.then_some(home)
    }

    /// Until when an outbox waits for a slot in use. It never waits for its own calls, which are meant to overlap.
    pub(super) fn wait_until(&self, slot: usize, outbox: usize) -> Option<Instant> {
        let (holder, began) = self.slots[slot].call?;
        (holder != outbox).then(|| began + PATIENCE)
    }

    pub(super) fn begin_call(&mut self, slot: usize, outbox: usize, is_slow: bool, now: Instant) {
        let usage = &mut self.slots[slot];
        usage.call = (!is_slow).then_some((outbox, now));
        usage.served.insert(outbox);
    }

    /// Whether a connection has served more than twice its share of the outboxes, and may be replaced now.
    ///
    /// No connection is replaced while a slot fails to connect, so that expired credentials do not cost the pool its
    /// working connections.
    pub(super) fn is_due_for_replacement(&self, slot: usize, now: Instant) -> bool {
        let usage = &self.slots[slot];
        let share = self.outboxes.div_ceil(self.homes.len().max(1));
        usage.served.len() > FEW_OUTBOXES.max(2 * share)
            && usage.may_reopen(now)
            && self.homes.iter().all(|home| !self.slots[*home].is_unconfirmed)
    }

    pub(super) fn connecting(&mut self, slot: usize, now: Instant) {
        self.slots[slot] = Usage { opened_at: Some(now), is_unconfirmed: true, ..Usage::default() };
    }

    pub(super) fn connected(&mut self, slot: usize) {
        self.slots[slot].is_unconfirmed = false;
        if !self.homes.contains(&slot) {
            self.homes.push(slot);
        }
    }
}
