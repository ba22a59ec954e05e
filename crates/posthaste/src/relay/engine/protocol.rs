//! The messages between the engine and its driver.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::error::Error;
use crate::messages::id::MessageId;
use crate::messages::record::{Lane, Record};
use crate::publishers::{FailureClass, PublishError};
use crate::relay::group::Start;
use crate::relay::scope::Scope;
use crate::stores::fetch::{FetchRequest, Page};
use crate::stores::requests::{Hold, Leases, RecordRef, SettleReport, Settlement};

/// The targets of a destination that can have a cursor of their own. The rows of the others are found by sweeps.
pub(crate) const TARGET_CURSORS: usize = 32;

/// When a run ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    UntilStopped,
    /// When nothing in the table is deliverable.
    Drain,
    /// After one page of records.
    OneRound,
}

/// An event outside the engine.
pub(crate) enum Input {
    /// The lease was renewed and is valid until this time.
    Lease(Leases, Instant),
    /// The names of the paused destinations.
    Paused(Vec<String>),
    /// `None`: the fetch failed.
    Fetched(Option<Page>),
    Attempted(Attempt, AttemptResult),
    /// The lane is that of the batch's first outcome.
    Settled(Lane, Result<SettleReport, Error>),
    /// Whether [`Action::SetIdle`] succeeded.
    IdleSet(bool),
    /// Whether [`Action::Probe`] of this destination succeeded.
    Probed(usize, bool),
    /// Whether another relay reports that it can deliver to this destination.
    AblePeer(usize, bool),
    /// The publisher of this destination has new settings.
    Reconfigured(usize),
    /// The store hinted that there may be new records.
    Notified,
    /// Changes [`Goal::UntilStopped`] to [`Goal::Drain`].
    Drain,
    Stop,
    Abort,
}

/// A command for the driver. At most one fetch is outstanding at a time, and one settle for each lane.
pub(crate) enum Action {
    Fetch(FetchRequest),
    Publish(Attempt),
    /// Abandon an attempt to this destination.
    Cancel(Ticket, usize),
    Settle(Vec<Settlement>),
    Release(Vec<Hold>),
    RenewLease,
    /// Give up the share of the lanes, so that other relays take each lane once it is released.
    AnnounceStop,
    SetIdle(bool),
    /// Check, without publishing, whether this destination can be reached.
    Probe(usize),
    Report(Notice),
}

/// One admission of a record to the buffer. A record that is read again gets a new ticket, so late results are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Ticket {
    pub(crate) id: MessageId,
    pub(crate) serial: u64,
}

/// Identifies one of a destination's queues. The records of a queue start under the same conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct QueueKey {
    /// The smallest scope whose circuit they must pass.
    pub(crate) scope: Scope,
    /// The records have failed before, so they are weaker evidence of an outage than the others.
    pub(crate) is_repeat: bool,
}

/// One attempt to publish a record. The first attempt of a batch also stands for the request.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) ticket: Ticket,
    pub(crate) record: Arc<Record>,
    /// The index of the destination.
    pub(crate) dest: usize,
    pub(crate) token: i64,
    pub(crate) admitted_at: Instant,
    /// The record may have crashed a relay, so the attempt is persisted before it is made.
    pub(crate) suspect: bool,
    pub(crate) queue_key: QueueKey,
    pub(crate) start: Start,
    /// The other records of its batch, which have the same start and no followers.
    pub(crate) followers: Vec<Self>,
}

impl Attempt {
    #[cfg(test)]
    pub(crate) fn numbered(number: u64) -> Self {
        let record = crate::messages::record::test_record(1);
        let start = Start { number, at: crate::common::clock::test_instant(), relay: 0 };
        let ticket = Ticket { id: record.id, serial: number };
        let queue_key = QueueKey::default();
        let record = Arc::new(record);
        let followers = Vec::new();
        Self {
            ticket,
            record,
            dest: 0,
            token: 1,
            admitted_at: start.at,
            suspect: false,
            queue_key,
            start,
            followers,
        }
    }

    /// This attempt and its followers.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.followers)
    }

    pub(crate) fn into_members(mut self) -> impl Iterator<Item = Self> {
        let followers = std::mem::take(&mut self.followers);
        std::iter::once(self).chain(followers)
    }

    pub(crate) fn record_ref(&self) -> RecordRef {
        let record = &self.record;
        RecordRef { id: record.id, position: record.position, lane: record.lane, token: self.token }
    }
}

/// The result of an attempt and its followers.
pub(crate) enum AttemptResult {
    Published,
    Failed(PublishError),
    /// The results of the first records of a batch; at least one. The others were not sent.
    Each(Vec<Result<(), PublishError>>),
    /// The publisher was not called.
    NotStarted,
    /// The store refused to persist the attempt: the record is gone, or the lane is lost.
    Refused,
    /// The table no longer has the record, so it may have been replaced. The publisher was not called.
    Gone,
    /// A suspect was cancelled, because it was slow and other records were waiting.
    Interrupted,
}

/// A decision of the engine, for logs, counters and the observer.
#[derive(Debug)]
pub(crate) enum Notice {
    LanesAcquired {
        lanes: usize,
        from_expired: usize,
    },
    LanesReleased(usize),
    LanesLost(usize),
    LeaseExpired,
    PauseChanged {
        dest: usize,
        paused: bool,
    },
    CircuitOpened {
        dest: usize,
        pause: Duration,
        reason: String,
    },
    CircuitClosed(usize),
    /// `failing` counts all failing targets of the destination.
    TargetFailing {
        dest: usize,
        target: String,
        failing: usize,
        reason: String,
    },
    TargetRecovered {
        dest: usize,
        target: String,
        failing: usize,
    },
    /// This destination's lanes went to relays that can reach it.
    Standby(usize),
    /// The relay requests this destination's lanes again.
    Rejoining(usize),
    /// The database refuses to update this message's row.
    Refused {
        id: MessageId,
        reason: String,
    },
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
    BatchFailed {
        dest: usize,
        records: usize,
        reason: String,
    },
    /// An attempt ended without an outcome, because of an outage or because its batch failed.
    Released {
        id: MessageId,
        dest: usize,
        class: FailureClass,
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
    pub(crate) awaits_pauses: bool,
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
    pub(crate) paused: bool,
    pub(crate) in_flight: usize,
    pub(crate) succeeded_at: Option<Instant>,
}
