//! What distinguishes the part of a relay that reads its outbox from those that read its branches.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use crate::fan_out::marked;
use crate::record::Lane;
use crate::store::{Leases, Outcome, Settlement, Store};

pub(crate) enum Role {
    Outbox {
        /// The destinations that had a branch when the part was built.
        marked: BTreeSet<String>,
        is_outdated: AtomicBool,
        /// The index of the destination that moves messages into branches.
        copier: Option<usize>,
        /// Its lanes and their tokens.
        copied_lanes: Mutex<HashSet<(Lane, i64)>>,
    },
    /// Holds the outbox, which stores the pauses.
    Branch(Arc<dyn Store>),
}

impl Role {
    pub(crate) fn outbox(marked: BTreeSet<String>, copier: Option<usize>) -> Self {
        Self::Outbox { marked, is_outdated: AtomicBool::new(false), copier, copied_lanes: Mutex::default() }
    }

    pub(super) fn is_branch(&self) -> bool {
        matches!(self, Self::Branch(_))
    }

    pub(super) fn is_copier(&self, dest: usize) -> bool {
        matches!(self, Self::Outbox { copier, .. } if *copier == Some(dest))
    }

    /// Whether the outbox has gained or lost a branch since the part was built.
    pub(crate) fn is_outdated(&self) -> bool {
        matches!(self, Self::Outbox { is_outdated, .. } if is_outdated.load(Ordering::Relaxed))
    }

    pub(super) fn on_paused(&self, paused: &[String]) {
        if let Self::Outbox { marked: known, is_outdated, .. } = self {
            is_outdated.fetch_or(marked(paused) != *known, Ordering::Relaxed);
        }
    }

    pub(super) fn on_lease(&self, leases: &Leases) {
        if let Self::Outbox { copier: Some(copier), copied_lanes, .. } = self {
            let held = leases.lanes.iter().filter(|lease| lease.destination == *copier);
            *copied_lanes.lock().unwrap_or_else(PoisonError::into_inner) =
                held.map(|lease| (lease.lane, lease.token)).collect();
        }
    }

    /// Removes the outcomes of moved messages, which have no row left to settle. Returns their number.
    pub(super) fn take_moved(&self, settlements: &mut Vec<Settlement>) -> usize {
        let Self::Outbox { copier: Some(_), copied_lanes, .. } = self else { return 0 };
        let (lanes, before) =
            (copied_lanes.lock().unwrap_or_else(PoisonError::into_inner), settlements.len());
        settlements.retain(|it| {
            it.outcome != Outcome::Processed || !lanes.contains(&(it.record.lane, it.record.token))
        });
        before - settlements.len()
    }
}
