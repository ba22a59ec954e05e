//! The limits and the knowledge that the relays of a process share. A relay without a group is a group of one.

mod budget;
mod concurrency;
mod evidence;
mod failing;
mod isolation;
mod ledger;
mod line;
mod start;
mod turns;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::Notify;

use self::budget::Budget;
pub(super) use self::budget::Claim;
pub(super) use self::concurrency::{Bounds, Ending, Limit, Permit, RetryScore, Role, SharedLimit};
pub(super) use self::evidence::{Blame, Evidence, FAILURES_FOR_OUTAGE, Failure};
pub(super) use self::failing::FailingPlace;
use self::isolation::Isolation;
pub(super) use self::isolation::{PATIENCE, Participant, SuspectOrder, Want};
pub(super) use self::ledger::{Ledger, RequestedPause};
pub(super) use self::start::Start;
pub(super) use self::turns::Place;
use self::turns::Turns;
use crate::ops::tables::COPIER;
use crate::publishers::Recipient;

/// Makes the relays of several outboxes in one process apply their limits to their combined use, and divide them fairly.
///
/// - [`window_rows`](super::RelayBuilder::window_rows) and [`window_bytes`](super::RelayBuilder::window_bytes) limit what
///   they buffer together. A relay's part grows with what it publishes, and it can always buffer one record per destination.
/// - The rate limit and `max_in_flight` of a destination apply to all destinations of that name together. Relays get equal
///   shares of the rate, and a quarter of `max_in_flight` is kept for those that have little in flight.
/// - Relays that have the same publisher, in an [`Arc`], share its concurrency limit, and what it learns about its targets.
///   If one accepts a relay's records, another relay's failures there count as attempts. If it asks for a pause, all of them wait.
/// - After a crash, they isolate their suspect records from each other, so that only a poison message loses attempts.
///
/// Give all relays of a group the same limits. Each keeps its own leases, retries and circuit breakers, so a broken outbox
/// does not stop the others. Clones refer to the same group. The crate `posthaste-runtime` builds and supervises a group.
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
/// use posthaste::{BoxError, Destination, MemoryStore, Relay, RelayGroup, publish_fn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let mail = Arc::new(publish_fn(|record| async move {
///     println!("{} from {:?}", record.event_type, record.outbox());
///     Ok::<_, BoxError>(())
/// }));
/// let group = RelayGroup::new();
/// let mut relays = tokio::task::JoinSet::new();
/// for tenant in ["north", "south"] {
///     let relay = Relay::recommended(Arc::new(MemoryStore::new(4)))
///         .outbox(tenant)
///         .group(&group)
///         .destination(Destination::new("mail", mail.clone()).rate_limit(50, Duration::from_secs(1)))
///         .route("*", "mail")
///         .build()?;
///     relays.spawn(relay.drain());
/// }
/// for summary in relays.join_all().await {
///     summary?;
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RelayGroup {
    budget: Arc<Budget>,
    isolation: Arc<Isolation>,
    /// By destination, and by whether its publisher has its own limit.
    turns: Arc<Registry<(String, bool), Turns>>,
    /// By destination and publisher.
    ledgers: Arc<Registry<(String, usize), Ledger>>,
    limits: Arc<Registry<(String, usize), SharedLimit>>,
}

/// Values that exist while a relay uses them.
#[derive(Debug)]
struct Registry<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for Registry<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + std::hash::Hash, V> Registry<K, V> {
    fn get(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = values.get(&key).and_then(Weak::upgrade) {
            return value;
        }

        let value = Arc::new(create());
        values.retain(|_, value| value.strong_count() > 0);
        values.insert(key, Arc::downgrade(&value));
        value
    }
}

impl RelayGroup {
    /// Creates a group without relays. [`RelayBuilder::group`](super::RelayBuilder::group) adds one.
    pub fn new() -> Self {
        Self::default()
    }
}

/// One relay's access to its group.
#[derive(Debug, Default)]
pub(crate) struct Member {
    group: RelayGroup,
    /// Whether it was given a group, and so may have other relays beside it.
    pub(super) is_grouped: bool,
    /// Notified when it may be this relay's turn to publish.
    pub(super) wake: Arc<Notify>,
}

impl Member {
    pub(super) fn new(group: Option<RelayGroup>) -> Self {
        Self { is_grouped: group.is_some(), group: group.unwrap_or_default(), wake: Arc::default() }
    }

    /// Differs from that of every other member that exists.
    pub(super) fn id(&self) -> usize {
        Arc::as_ptr(&self.wake).addr()
    }

    pub(super) fn budget(&self) -> Arc<Budget> {
        self.group.budget.clone()
    }

    pub(super) fn isolation(&self) -> &Arc<Isolation> {
        &self.group.isolation
    }

    /// Handlers do not queue with a broker of the same name, whose requests would always exceed their limit.
    pub(super) fn turns(&self, destination: &str, recipient: Recipient) -> Arc<Turns> {
        // Each outbox copies over its own connection, so a locked one must not use up the slots of the others.
        if destination == COPIER {
            Arc::default()
        } else {
            self.group.turns.get((destination.to_owned(), recipient == Recipient::Server), Turns::default)
        }
    }

    /// `publisher` identifies the publisher within the process.
    pub(super) fn ledger(&self, destination: &str, publisher: usize) -> Arc<Ledger> {
        self.group.ledgers.get((destination.to_owned(), publisher), Ledger::default)
    }

    /// The first relay of a publisher sets the `bounds` of its limit.
    pub(super) fn limit(&self, destination: &str, publisher: usize, bounds: Bounds) -> Arc<SharedLimit> {
        self.group.limits.get((destination.to_owned(), publisher), || SharedLimit::new(bounds))
    }
}
