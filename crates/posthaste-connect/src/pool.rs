//! The connection pool of the PostgreSQL and MySQL stores. It knows nothing about tables, so outboxes can share one.
//!
//! Connections are opened on demand. One returns to the pool only through [`Checkout::release`], so a cancelled or failed
//! call closes its connection instead of leaving it in an unknown state.

use std::sync::Arc;
use std::time::Duration;

use posthaste::Error;
use posthaste::internal::backoff::{equal_jitter, exponential};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

const MIN_RECONNECT_DELAY: Duration = Duration::from_millis(50);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// Validates the options that both stores have.
///
/// # Errors
/// [`InvalidInput`](posthaste::ErrorKind::InvalidInput), naming the option.
pub fn check_options(lanes: u16, connections: usize, timeouts: [Duration; 3]) -> Result<(), Error> {
    let text = if !(1..=1_024).contains(&lanes) {
        "lanes must be 1 to 1024"
    } else if connections == 0 {
        "connections is 0; it must be at least 1"
    } else if timeouts.iter().any(|timeout| !(1..=i32::MAX as u128).contains(&timeout.as_millis())) {
        "connect_timeout, statement_timeout and migration_timeout must be from 1 ms to 24 days"
    } else {
        return Ok(());
    };
    Err(Error::new(posthaste::ErrorKind::InvalidInput, text))
}

/// The time limit of a lease call: at most half of the lease, so that a second attempt fits before it expires.
pub fn lease_time_limit(usual: Duration, lease: Duration) -> Duration {
    usual.min((lease / 2).max(Duration::from_millis(100)))
}

/// What a connection is used for. Each purpose has its own connection if the pool is large enough, so that a long read
/// never delays a lease renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Lease,
    Read,
    Settle,
    Other,
}

/// Opens the connections of a [`Pool`].
pub trait Connector: Sync {
    type Connection: Send;
    /// What a slot remembers from one connection to the next.
    type SlotState: Default + Send;
    type Error;

    /// The error for a checkout that exceeded its time limit.
    fn timed_out() -> Self::Error;

    /// The time that connecting may take in addition to the time limit of a checkout.
    fn connect_allowance(&self) -> Duration;

    /// Whether an idle connection may be used again.
    fn is_reusable(&self, connection: &Self::Connection, state: &Self::SlotState) -> bool;

    fn connect(
        &self,
        state: &mut Self::SlotState,
    ) -> impl Future<Output = Result<Self::Connection, Self::Error>> + Send;
}

/// A fixed number of slots, each for one connection.
pub struct Pool<C: Connector> {
    connector: C,
    slots: Vec<Arc<Mutex<Slot<C>>>>,
}

struct Slot<C: Connector> {
    idle: Option<C::Connection>,
    state: C::SlotState,
    /// Consecutive failed attempts to connect.
    failures: u32,
    retry_at: Option<Instant>,
}

/// A connection in use. Dropping it closes the connection.
pub struct Checkout<C: Connector> {
    slot: OwnedMutexGuard<Slot<C>>,
    pub connection: C::Connection,
    /// When all work on the connection must be complete.
    pub deadline: Instant,
    /// Whether the connection was opened for this checkout.
    pub is_new: bool,
}

impl<C: Connector> Pool<C> {
    pub fn new(connector: C, size: usize) -> Self {
        Self { connector, slots: (0..size.max(1)).map(|_| Slot::shared()).collect() }
    }

    pub fn connector(&self) -> &C {
        &self.connector
    }

    /// Takes the connection for a purpose, and opens it if necessary. Waiting for it and using it must end within
    /// `limit`, plus the connector's allowance for connecting.
    ///
    /// # Errors
    /// If connecting fails or the time limit expires.
    pub async fn checkout(&self, purpose: Purpose, limit: Duration) -> Result<Checkout<C>, C::Error> {
        let latest = Instant::now() + limit + self.connector.connect_allowance();
        let slot = self.slots[purpose as usize % self.slots.len()].clone();
        let checkout = tokio::time::timeout_at(latest, async {
            let mut slot = slot.lock_owned().await;
            let idle = slot.idle.take().filter(|idle| self.connector.is_reusable(idle, &slot.state));
            let is_new = idle.is_none();
            let connection = match idle {
                Some(connection) => connection,
                None => slot.connect(&self.connector).await?,
            };
            Ok(Checkout { slot, connection, deadline: latest.min(Instant::now() + limit), is_new })
        });
        checkout.await.unwrap_or_else(|_elapsed| Err(C::timed_out()))
    }
}

impl<C: Connector> Slot<C> {
    fn shared() -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { idle: None, state: C::SlotState::default(), failures: 0, retry_at: None }))
    }

    /// Connects at once after one failure, and with exponential backoff after more.
    async fn connect(&mut self, connector: &C) -> Result<C::Connection, C::Error> {
        if let Some(retry_at) = self.retry_at {
            tokio::time::sleep_until(retry_at).await;
        }
        // The attempt counts as failed until it succeeds, because a timeout drops this future.
        self.failures = self.failures.saturating_add(1);
        self.retry_at = self.failures.checked_sub(2).map(|doublings| {
            let bound = exponential(MIN_RECONNECT_DELAY, doublings, MAX_RECONNECT_DELAY);
            Instant::now() + equal_jitter(bound)
        });
        let connection = connector.connect(&mut self.state).await?;
        (self.failures, self.retry_at) = (0, None);
        Ok(connection)
    }
}

impl<C: Connector> Checkout<C> {
    /// Wraps a connection outside any pool, for long-running work that must not occupy a slot.
    pub async fn dedicated(connection: C::Connection, limit: Duration) -> Self {
        let slot = Slot::shared().lock_owned().await;
        Self { slot, connection, deadline: Instant::now() + limit, is_new: true }
    }

    pub fn slot_state(&self) -> &C::SlotState {
        &self.slot.state
    }

    pub fn slot_state_mut(&mut self) -> &mut C::SlotState {
        &mut self.slot.state
    }

    /// Returns the connection to its slot.
    pub fn release(mut self) {
        self.slot.idle = Some(self.connection);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    /// Numbers its attempts to connect.
    #[derive(Default)]
    struct Counter {
        attempts: AtomicU32,
        is_down: AtomicBool,
    }

    impl Connector for Counter {
        type Connection = u32;
        type SlotState = ();
        type Error = &'static str;

        fn timed_out() -> &'static str {
            "timed out"
        }

        fn connect_allowance(&self) -> Duration {
            Duration::ZERO
        }

        fn is_reusable(&self, _connection: &u32, (): &()) -> bool {
            !self.is_down.load(Ordering::Relaxed)
        }

        async fn connect(&self, (): &mut ()) -> Result<u32, &'static str> {
            let attempt = self.attempts.fetch_add(1, Ordering::Relaxed) + 1;
            if self.is_down.load(Ordering::Relaxed) { Err("refused") } else { Ok(attempt) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_released_connection_is_reused() {
        let pool = Pool::new(Counter::default(), 4);
        let read = async || pool.checkout(Purpose::Read, LIMIT).await.unwrap();
        read().await.release();
        let reused = read().await;
        assert_eq!((reused.connection, reused.is_new), (1, false));
        drop(reused);
        let replaced = read().await;
        assert_eq!((replaced.connection, replaced.is_new), (2, true));
    }

    #[tokio::test(start_paused = true)]
    async fn purposes_wait_for_each_other_only_in_a_small_pool() {
        for (size, expected) in [(4, Ok(2)), (1, Err("timed out"))] {
            let pool = Pool::new(Counter::default(), size);
            let _read = pool.checkout(Purpose::Read, LIMIT).await.unwrap();
            assert_eq!(pool.checkout(Purpose::Lease, LIMIT).await.map(|it| it.connection), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reconnecting_backs_off_after_the_second_failure() {
        let pool = Pool::new(Counter::default(), 1);
        pool.checkout(Purpose::Read, LIMIT).await.unwrap().release();
        pool.connector().is_down.store(true, Ordering::Relaxed);
        for bound in [0, 0, 50, 100, 200, 400, 800, 1_000, 1_000] {
            let started = Instant::now();
            assert_eq!(pool.checkout(Purpose::Read, LIMIT).await.err(), Some("refused"));
            assert!((bound / 2..=bound + 1).contains(&started.elapsed().as_millis()), "{bound}");
        }
    }
}
