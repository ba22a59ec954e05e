//! Limits that the relays of several outboxes share.

mod budget;
mod turns;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;

use self::budget::Budget;
pub(super) use self::budget::Claim;
pub(super) use self::turns::Place;
use self::turns::Turns;

/// Makes the relays of several outboxes apply their limits to their combined use, and divide them fairly.
///
/// - [`window_rows`](super::RelayBuilder::window_rows) and [`window_bytes`](super::RelayBuilder::window_bytes) limit what
///   they buffer together. A relay's part grows with its traffic, and it can always buffer one record per destination.
/// - The rate limit and `max_in_flight` of a destination apply to all destinations of that name together. The relay with the
///   fewest publishes in flight goes next, and a quarter of `max_in_flight` is kept for relays that have none.
///
/// Give all relays of a group the same limits. Each keeps its own leases, retries and circuit breakers, so a broken outbox
/// does not stop the others. Clones refer to the same group.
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
/// let (group, mut relays) = (RelayGroup::new(), tokio::task::JoinSet::new());
/// for tenant in ["north", "south"] {
///     let relay = Relay::builder(Arc::new(MemoryStore::new(4)))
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
    destinations: Arc<Mutex<HashMap<String, Arc<Turns>>>>,
}

impl RelayGroup {
    /// Creates a group without relays. [`RelayBuilder::group`](super::RelayBuilder::group) adds one.
    pub fn new() -> Self {
        Self::default()
    }
}

/// One relay's access to its group.
#[derive(Debug)]
pub(super) struct Member {
    group: RelayGroup,
    /// Notified when it may be this relay's turn to publish.
    pub(super) wake: Arc<Notify>,
}

impl Member {
    pub(super) fn new(group: RelayGroup) -> Self {
        Self { group, wake: Arc::default() }
    }

    pub(super) fn budget(&self) -> Arc<Budget> {
        self.group.budget.clone()
    }

    pub(super) fn turns(&self, destination: &str) -> Arc<Turns> {
        let mut destinations = self.group.destinations.lock().unwrap_or_else(PoisonError::into_inner);
        destinations.entry(destination.to_owned()).or_default().clone()
    }
}
