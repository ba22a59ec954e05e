//! A built relay, and the handle that controls it.

use std::sync::Arc;

use super::driver::{self, Shared, Stop};
use super::engine::protocol::Goal;
use super::snapshot::{Snapshot, Summary};
use crate::error::Error;

/// Publishes an outbox's messages at least once, in order per key.
///
/// Several relays, in one process or many, can share a table. They divide its lanes and take over those of a relay
/// whose lease expires. A message can be published twice after a crash, a lost lease or a lost confirmation.
///
/// ```
/// use std::sync::Arc;
/// use posthaste::{BoxError, MemoryStore, Message, Relay, publish_fn};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let store = MemoryStore::new(4);
/// let mut tx = store.begin();
/// tx.enqueue(&Message::new("order.created").aggregate("order", 7).text("hello"))?;
/// tx.commit();
///
/// let relay = Relay::builder(Arc::new(store))
///     .publisher(publish_fn(|record| async move {
///         println!("{}: {:?}", record.event_type, record.payload);
///         Ok::<_, BoxError>(())
///     }))
///     .build()?;
/// let summary = relay.drain().await?;
/// assert_eq!(summary.published, 1);
/// # Ok(()) }
/// ```
pub struct Relay {
    shared: Arc<Shared>,
}

impl Relay {
    pub(super) fn new(shared: Shared) -> Self {
        Self { shared: Arc::new(shared) }
    }

    /// A handle to stop the relay and to read its state.
    pub fn handle(&self) -> RelayHandle {
        RelayHandle { shared: self.shared.clone() }
    }

    /// Runs until `shutdown` completes. It then finishes and settles what is in flight, within the drain timeout, and
    /// releases its lanes. Failed database calls are retried.
    ///
    /// # Errors
    /// Only at start-up, and only if waiting cannot help: the tables are missing or have another version, or the user
    /// lacks privileges. Check [`Summary::unsettled`] for outcomes that could not be written.
    ///
    /// # Cancel safety
    /// Dropping the future abandons what is in flight, which may then be published twice, and other relays get the lanes
    /// only when the lease expires. Use `shutdown` or the handle instead.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<Summary, Error> {
        let handle = self.handle();
        let run = driver::run(self.shared, Goal::UntilStopped);
        tokio::pin!(run, shutdown);
        tokio::select! {
            biased;
            summary = &mut run => return summary,
            () = &mut shutdown => handle.stop(),
        }
        run.await
    }

    /// Runs until no message is deliverable, including those in other relays' lanes. A message is not deliverable while it,
    /// or an earlier message of its key, waits for a delay, a retry, or a destination that is paused or not served here.
    ///
    /// It also ends if the database rejects a settle for the whole drain timeout; see [`Summary::unsettled`].
    ///
    /// # Errors
    /// As [`run_until`](Self::run_until).
    ///
    /// # Cancel safety
    /// As [`run_until`](Self::run_until).
    pub async fn drain(self) -> Result<Summary, Error> {
        driver::run(self.shared, Goal::Drain).await
    }

    /// Runs one round: acquires free lanes, publishes and settles up to 2,048 messages, and releases the lanes.
    ///
    /// # Errors
    /// As [`run_until`](Self::run_until).
    ///
    /// # Cancel safety
    /// As [`run_until`](Self::run_until).
    pub async fn run_once(self) -> Result<Summary, Error> {
        driver::run(self.shared, Goal::OneRound).await
    }
}

/// Stops a relay and reads its state. Clones refer to the same relay.
#[derive(Clone)]
pub struct RelayHandle {
    shared: Arc<Shared>,
}

impl RelayHandle {
    /// Stops the relay after it has finished and settled what is in flight.
    pub fn stop(&self) {
        self.shared.request_stop(Stop::Gracefully);
    }

    /// Stops the relay immediately. The next relay may publish what was in flight again.
    pub fn abandon(&self) {
        self.shared.request_stop(Stop::Now);
    }

    /// What the relay has done so far.
    pub fn summary(&self) -> Summary {
        self.shared.summary()
    }

    /// Whether the relay's loop runs, its lease is valid, and its reads and settles succeed. A relay on standby, or one
    /// that waits for an unavailable destination, is ready.
    pub fn is_ready(&self) -> bool {
        self.snapshot().ready
    }

    /// The current state of the relay's lease, lanes and destinations.
    pub fn snapshot(&self) -> Snapshot {
        self.shared.snapshot()
    }
}

impl std::fmt::Debug for RelayHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RelayHandle").field("summary", &self.summary()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Relay").field("settings", &self.shared.config.settings).finish_non_exhaustive()
    }
}
