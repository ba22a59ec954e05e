//! Decides how many connections of a shared pool each kind of call may hold.
//!
//! A call takes a permit from each limit that applies to it, from the narrowest to the widest. Every queue is FIFO.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A kind of call. A call is *stalled* if the outbox's last call for the same purpose waited for the server and failed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Class {
    Lease {
        is_stalled: bool,
    },
    Work {
        is_stalled: bool,
    },
    Dedicated,
    /// Any call in a private pool. It never waits, but must be counted in case the pool becomes shared.
    Private,
}

impl Class {
    /// Whether such a call is likely to keep its connection for long.
    pub(super) fn is_slow(self) -> bool {
        matches!(self, Self::Lease { is_stalled: true } | Self::Work { is_stalled: true } | Self::Dedicated)
    }
}

pub(super) struct Admission {
    all: Arc<Semaphore>,
    /// Limits all calls except leases. The remaining connections are reserved for leases.
    work: Arc<Semaphore>,
    stalled_work: Arc<Semaphore>,
    /// Separate from `stalled_work`, so that a renewal never queues behind reads of locked tables.
    stalled_leases: Arc<Semaphore>,
    dedicated: Arc<Semaphore>,
}

impl Admission {
    pub(super) fn new(size: usize) -> Self {
        let limit = |permits: usize| Arc::new(Semaphore::new(permits.max(1)));
        // Work on a dedicated connection may need a pooled one too, so two must remain.
        let reserve = if size > 2 { (size / 5).max(1) } else { 0 };
        Self {
            all: limit(size),
            work: limit(size - reserve),
            stalled_work: limit(size / 4),
            stalled_leases: limit(size / 7),
            dedicated: limit(size / 4),
        }
    }

    /// Waits until a call may take a connection. It may keep it for as long as it holds the permits.
    pub(super) async fn admit(&self, class: Class) -> Vec<OwnedSemaphorePermit> {
        let limits = match class {
            Class::Lease { is_stalled } => [is_stalled.then_some(&self.stalled_leases), None],
            Class::Work { is_stalled } => [is_stalled.then_some(&self.stalled_work), Some(&self.work)],
            Class::Dedicated => [Some(&self.dedicated), Some(&self.work)],
            Class::Private => [None, None],
        };

        let mut permits = Vec::new();
        for limit in limits.into_iter().flatten().chain([&self.all]) {
            // The semaphores are never closed.
            permits.extend(limit.clone().acquire_owned().await.ok());
        }
        permits
    }
}
