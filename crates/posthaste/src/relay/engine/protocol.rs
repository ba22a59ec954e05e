//! The messages between the engine and its driver.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::ErrorKind;
use crate::fetch::{FetchRequest, Fetched};
use crate::id::MessageId;
use crate::publisher::PublishError;
use crate::record::Record;
use crate::store::{Hold, Leases, RecordRef, SettleReport, Settlement};

/// When a run ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    UntilStopped,
    /// When nothing in the table is deliverable.
    Drain,
    /// After one page of records.
    OneRound,
}

/// Something that happened outside the engine.
pub(crate) enum Input {
    /// The lease was renewed and is valid until this time.
    Lease(Leases, Instant),
    /// The names of the paused destinations.
    Paused(Vec<String>),
    /// `None`: the fetch failed.
    Fetched(Option<Fetched>),
    Attempted(Attempt, AttemptResult),
    Settled(Result<SettleReport, ErrorKind>),
    /// Whether [`Action::SetIdle`] succeeded.
    IdleSet(bool),
    /// The store hinted that there may be new records.
    Notified,
    Stop,
    Abort,
}

/// Something for the driver to do. At most one fetch and one settle are outstanding at a time.
pub(crate) enum Action {
    Fetch(FetchRequest),
    Publish(Attempt),
    /// Abandon an attempt to this destination.
    Cancel(Ticket, usize),
    Settle(Vec<Settlement>),
    Release(Vec<Hold>),
    RenewLease,
    SetIdle(bool),
    Report(Notice),
}

/// One stay of a record in the buffer. A record that is read again gets a new ticket, so that late results are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Ticket {
    pub(crate) id: MessageId,
    pub(crate) serial: u64,
}

/// One attempt to publish a record.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) ticket: Ticket,
    pub(crate) record: Arc<Record>,
    /// The index of the destination.
    pub(crate) to: usize,
    pub(crate) token: i64,
    /// The record may have crashed a relay, so the attempt is persisted before it is made.
    pub(crate) suspect: bool,
}

impl Attempt {
    pub(crate) fn record_ref(&self) -> RecordRef {
        let record = &self.record;
        RecordRef { id: record.id, position: record.position, lane: record.lane, token: self.token }
    }
}

pub(crate) enum AttemptResult {
    Published,
    Failed(PublishError),
    /// The publisher was not called.
    NotStarted,
    /// The store refused to persist the attempt: the record is gone, or the lane is lost.
    Refused,
}

/// A decision of the engine, for logs, counters and the observer.
pub(crate) enum Notice {
    LanesAcquired {
        lanes: usize,
        from_expired: usize,
    },
    LanesReleased(usize),
    LanesLost(usize),
    LeaseExpired,
    PauseChanged {
        to: usize,
        paused: bool,
    },
    CircuitOpened {
        to: usize,
        pause: Duration,
        error: PublishError,
    },
    CircuitClosed(usize),
    Admitted {
        records: usize,
        took: Duration,
    },
    Retried {
        attempt: Attempt,
        error: PublishError,
        after: Duration,
        attempts: u32,
    },
    DeadLettered {
        attempt: Attempt,
        error: PublishError,
        attempts: u32,
    },
    /// A record was published to this destination, but its lane was lost before it was settled.
    Stale(usize),
    /// A lane has reached the limit of deferred keys.
    Saturated,
}

/// The engine's state, for health checks and metrics.
#[derive(Debug, Default)]
pub(crate) struct Status {
    pub(crate) lease_until: Option<Instant>,
    pub(crate) reads_fail: bool,
    pub(crate) settles_fail: bool,
    pub(crate) lanes_held: usize,
    pub(crate) lanes_total: usize,
    pub(crate) queued: usize,
    pub(crate) unsettled: usize,
    pub(crate) retries_known: usize,
    pub(crate) unrouted: u64,
    pub(crate) destinations: Vec<DestinationStatus>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DestinationStatus {
    pub(crate) outage: Option<Outage>,
    pub(crate) paused: bool,
    pub(crate) in_flight: usize,
    pub(crate) succeeded_at: Option<Instant>,
}

/// A destination whose circuit is not closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) throttled: bool,
    pub(crate) retry_at: Instant,
}
