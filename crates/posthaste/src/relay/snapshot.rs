//! How a relay does at one moment: for readiness, metrics and status pages.

use std::time::Duration;

/// How a relay does at one moment, as its loop left it at its last turn. Taking it costs next to nothing.
///
/// A task that serves HTTP can take it as often as it likes: it asks no database.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// As [`RelayHandle::is_ready`](super::RelayHandle::is_ready).
    pub ready: bool,
    /// The store's error while settles, reads or lease renewals fail.
    pub store_error: Option<String>,
    /// How long ago the loop last turned; `None`: it does not run. It turns at least once a second.
    pub last_turn: Option<Duration>,
    /// How long the lease lasts from now; `None`: there is none.
    pub lease_left: Option<Duration>,
    /// How often the lease could not be renewed in time.
    pub leases_lapsed: u64,
    /// How many lanes went to other relays because the lease had run out.
    pub lanes_lost: u64,
    /// How many lanes the relay holds.
    pub lanes_held: usize,
    /// How many lanes the table has, as far as is known.
    pub lanes_total: usize,
    /// How long ago a read last succeeded; `None`: none did.
    pub last_read: Option<Duration>,
    /// How long ago a settle last succeeded; `None`: none did.
    pub last_settle: Option<Duration>,
    /// How many records wait in memory for their turn.
    pub queued: usize,
    /// How many attempts are over, but not yet written down.
    pub unsettled: usize,
    /// How many failed records this relay knows of that are to be tried again later. Others may wait in the table.
    pub retries_known: usize,
    /// How many messages without a route the relay came across since it last read its lanes from their start, at least.
    pub unrouted: u64,
    /// The destinations that the relay serves, in the order in which they were given to it.
    pub destinations: Vec<DestinationSnapshot>,
}

/// How a destination does at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DestinationSnapshot {
    /// Its name.
    pub name: String,
    /// Whether messages go to it.
    pub state: DestinationState,
    /// How many records are being published to it.
    pub in_flight: usize,
    /// How long ago it last took responsibility for a record; `None`: it never did.
    pub last_success: Option<Duration>,
    /// As [`Summary::stale`](super::Summary::stale), of this destination.
    pub stale: u64,
    /// As [`Summary::abandoned`](super::Summary::abandoned), of this destination.
    pub abandoned: u64,
}

/// Whether messages go to a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DestinationState {
    /// They do.
    Running,
    /// It is down, and is tried again after this time with one message. Zero: that one is on its way, or there is none.
    Unavailable {
        /// From now.
        retry_in: Duration,
    },
    /// It wants to be left alone for so long.
    Throttled {
        /// From now.
        retry_in: Duration,
    },
    /// An operator paused it.
    Paused,
}

impl DestinationState {
    /// The word for it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Unavailable { .. } => "unavailable",
            Self::Throttled { .. } => "throttled",
            Self::Paused => "paused",
        }
    }
}

/// What a relay did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Summary {
    /// Records that a destination confirmed.
    pub published: u64,
    /// Failed attempts for which a retry was scheduled.
    pub retried: u64,
    /// Records that were dead-lettered.
    pub dead: u64,
    /// Published records that could not be settled because another relay had taken their lane. It may publish them again.
    pub stale: u64,
    /// Attempts that were cancelled in flight. Their records may be published again.
    pub abandoned: u64,
    /// Outcomes that were not persisted when the relay stopped. Their records may be published again.
    pub unsettled: u64,
}
