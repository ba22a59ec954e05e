//! What the targets of one publisher have told any relay of a group: that they accept records, or that it must wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use hashbrown::HashMap;

use crate::publisher::FailureClass;

/// With more targets than this, the acceptances are forgotten and further pauses are not shared.
const MAX_TARGETS: usize = 16_384;

/// Targets are identified by the hash of their name.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    events: AtomicU64,
    /// How many pauses have ended early.
    lifted: AtomicU64,
    targets: Mutex<Targets>,
}

#[derive(Debug, Default)]
struct Targets {
    /// The latest start of an attempt that was accepted, and the latest acceptance.
    accepted: HashMap<u64, (u64, u64)>,
    pauses: HashMap<u64, Pause>,
}

/// A target's request to send it nothing for a while.
#[derive(Debug, Clone)]
pub(crate) struct Pause {
    /// The relay that received it, and the number of that event.
    pub(crate) relay: u64,
    pub(crate) number: u64,
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    pub(crate) reason: String,
    pub(crate) class: FailureClass,
}

impl Ledger {
    fn targets(&self) -> MutexGuard<'_, Targets> {
        self.targets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Numbers a start or a result.
    pub(crate) fn next_event(&self) -> u64 {
        self.events.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Records an acceptance. It ends a pause that was requested before the attempt `began`.
    pub(crate) fn add_acceptance(&self, target: u64, (began, ended): (u64, u64), now: Instant) {
        let mut targets = self.targets();
        if targets.accepted.len() >= MAX_TARGETS {
            targets.accepted.clear();
            targets.pauses.retain(|_, pause| now < pause.until);
        }
        let known = targets.accepted.entry(target).or_default();
        *known = (known.0.max(began), known.1.max(ended));
        drop(targets);
        self.lift(target, began, now);
    }

    /// Ends a pause that was requested before an attempt `began`.
    pub(crate) fn lift(&self, target: u64, began: u64, now: Instant) {
        let pauses = &mut self.targets().pauses;
        if pauses.get(&target).is_some_and(|pause| pause.number < began)
            && pauses.remove(&target).is_some_and(|pause| now < pause.until)
        {
            self.lifted.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn acceptance(&self, target: u64) -> Option<(u64, u64)> {
        self.targets().accepted.get(&target).copied()
    }

    pub(crate) fn add_pause(&self, target: u64, pause: Pause) {
        let pauses = &mut self.targets().pauses;
        if pauses.get(&target).map_or(pauses.len() < MAX_TARGETS, |known| known.until < pause.until) {
            pauses.insert(target, pause);
        }
    }

    pub(crate) fn pause(&self, target: u64, now: Instant) -> Option<Pause> {
        self.targets().pauses.get(&target).filter(|pause| now < pause.until).cloned()
    }

    /// A number that changes whenever a pause ends early.
    pub(crate) fn lifted(&self) -> u64 {
        self.lifted.load(Ordering::Relaxed)
    }
}
