//! The connection pool of the PostgreSQL and MySQL stores. It knows nothing about tables, so outboxes can share one.
//!
//! Connections are opened on demand. One returns to the pool only through [`Checkout::release`], so a cancelled or failed
//! call closes its connection instead of leaving it in an unknown state.
//!
//! An outbox makes one call at a time for each [`Purpose`] except [`Purpose::Outcomes`]. In a private pool, each
//! purpose has its own slot. In a shared pool a call can use any free slot: `admission.rs` limits the calls, and
//! `affinity.rs` chooses the slot. A private pool becomes a shared one of the same size when its outbox opens a branch.
//!
//! `source.rs` and `password.rs` supply the credentials.

mod admission;
mod affinity;
mod password;
mod source;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::Error;
use posthaste::internal::backoff::{equal_jitter, exponential};
use tokio::sync::{Notify, OwnedMutexGuard, OwnedSemaphorePermit};
use tokio::time::Instant;

use self::admission::{Admission, Class};
use self::affinity::{Affinity, PATIENCE};
pub use self::password::{Login, PasswordProvider};
pub use self::source::{Source, Target, read_url};

/// A call that fails after this long has stalled. It is less than the lock timeouts of shared pools.
const STALL_TIME: Duration = Duration::from_millis(200);
const MAX_CONNECTIONS: usize = 1_024;
const PURPOSES: usize = 4;
/// More settles at a time would each get too small a part of the relay's buffer.
const MAX_SETTLES: usize = 8;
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

/// Validates the size of a shared pool.
///
/// # Errors
/// [`InvalidInput`](posthaste::ErrorKind::InvalidInput) unless it is from 2 to 1,024.
pub fn check_max_connections(max_connections: usize) -> Result<(), Error> {
    if (2..=MAX_CONNECTIONS).contains(&max_connections) {
        return Ok(());
    }
    let text = format!("max_connections is {max_connections}; it must be from 2 to 1024");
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
    /// A batch of outcomes. It uses the connection of `Settle`. Concurrent batches use spare connections first, and
    /// then the connection of `Other` if it is free.
    Outcomes,
}

/// What follows "the database did not answer in time" if that happened while connecting.
pub const SLOW_CONNECT_ADVICE: &str = "check that the database is available, and the address and TLS settings in its URL; \
     if it is only slow to accept connections, raise connect_timeout there";

/// Opens the connections of a [`Pool`].
pub trait Connector: Send + Sync {
    type Connection: Send;
    type Error;

    /// Whether the server keeps memory for every table that a connection has used.
    const CACHES_TABLES: bool = false;

    /// The error for a checkout that exceeded its time limit.
    fn timed_out() -> Self::Error;

    /// A number that differs if a server may have lost or replaced its data, or `None` if that is unknown.
    fn server_id(connection: &Self::Connection) -> Option<u64>;

    /// The time that connecting may take in addition to the time limit of a checkout.
    fn connect_allowance(&self) -> Duration;

    /// Whether an idle connection may be used again.
    fn is_reusable(&self, connection: &Self::Connection) -> bool;

    /// Opens a connection for a pool that is shared or private at this moment.
    fn connect(&self, is_shared: bool) -> impl Future<Output = Result<Self::Connection, Self::Error>> + Send;
}

/// One outbox's access to a fixed number of slots, each for one connection.
pub struct Pool<C: Connector> {
    slots: Arc<Slots<C>>,
    /// The locks that serialize the calls of each purpose. A call holds one gate, whose value is whether the last call
    /// through it stalled.
    gates: Vec<Arc<tokio::sync::Mutex<bool>>>,
    /// One lock for each concurrent call for [`Purpose::Outcomes`]. The turn that a call gets selects its gate.
    turns: Vec<Arc<tokio::sync::Mutex<bool>>>,
    /// The outbox's number in a shared pool. The number selects a preferred slot, so that the outbox's statements are
    /// prepared on few connections.
    outbox: usize,
}

struct Slots<C: Connector> {
    connector: C,
    admission: Admission,
    is_shared: AtomicBool,
    /// Whether dedicated connections count towards the size.
    counts_dedicated: bool,
    /// A slot that is in use is `None`.
    free: Mutex<Vec<Option<Slot<C>>>>,
    freed: Notify,
    /// Where both are needed, `free` must be locked first.
    affinity: Mutex<Affinity>,
    /// The generation and the server of the newest connection. The generation grows when the server may have changed.
    newest: Mutex<(u64, Option<u64>)>,
    outboxes: AtomicUsize,
}

struct Slot<C: Connector> {
    idle: Option<C::Connection>,
    /// The generation of the slot's connection.
    generation: u64,
    /// Consecutive failed attempts to connect.
    failures: u32,
    retry_at: Option<Instant>,
}

/// A slot in use. Dropping it frees the slot, and then admits the next call.
struct Claim<C: Connector> {
    slots: Arc<Slots<C>>,
    index: usize,
    slot: Slot<C>,
    /// `None` for a dedicated connection.
    gate: Option<OwnedMutexGuard<bool>>,
    turn: Option<OwnedMutexGuard<bool>>,
    /// When the call got its connection. `None` before that, and after it has succeeded.
    busy_since: Option<Instant>,
    _permits: Vec<OwnedSemaphorePermit>,
}

/// The right to open one connection outside the pool, for work that takes long or leaves session state.
pub struct Reservation<C: Connector>(Option<Claim<C>>);

/// A connection in use. Dropping it closes the connection.
pub struct Checkout<C: Connector> {
    pub connection: C::Connection,
    /// When all work on the connection must be complete.
    pub deadline: Instant,
    claim: Option<Claim<C>>,
}

impl<C: Connector> Pool<C> {
    /// Creates a pool for one outbox.
    pub fn private(connector: C, size: usize) -> Self {
        Self::new(connector, size.clamp(1, MAX_CONNECTIONS), false)
    }

    /// Creates a pool for many outboxes, each of which calls [`share`](Self::share).
    pub fn shared(connector: C, size: usize) -> Self {
        Self::new(connector, size.max(1), true)
    }

    fn new(connector: C, size: usize, is_shared: bool) -> Self {
        let slots = Slots {
            connector,
            admission: Admission::new(size),
            is_shared: AtomicBool::new(is_shared),
            counts_dedicated: is_shared,
            free: Mutex::new((0..size).map(|_| Some(Slot::default())).collect()),
            freed: Notify::new(),
            affinity: Mutex::new(Affinity::new(size)),
            newest: Mutex::default(),
            outboxes: AtomicUsize::new(0),
        };
        Self::for_outbox(Arc::new(slots), 0)
    }

    fn for_outbox(slots: Arc<Slots<C>>, outbox: usize) -> Self {
        lock(&slots.affinity).add_outbox();
        let size = lock(&slots.free).len();
        let is_shared = slots.is_shared();

        // Leases and reads keep their connections, and one outbox takes at most a quarter of a shared pool for its settles.
        let slots_for_settles = if is_shared { size / 4 } else { size.saturating_sub(2) };
        let settles = slots_for_settles.clamp(1, MAX_SETTLES);
        let gates = if is_shared { PURPOSES + settles - 1 } else { size.min(MAX_SETTLES + 2) };
        Self { slots, gates: new_gates(gates), turns: new_gates(settles), outbox }
    }

    /// Another outbox's access to the same connections. In a private pool it counts as the same outbox.
    #[must_use]
    pub fn share(&self) -> Self {
        let slots = self.slots.clone();
        if self.is_shared() {
            Self::for_outbox(slots, self.slots.outboxes.fetch_add(1, Ordering::Relaxed))
        } else {
            lock(&slots.affinity).add_outbox();
            Self { outbox: self.outbox, gates: self.gates.clone(), turns: self.turns.clone(), slots }
        }
    }

    /// Turns a private pool into a shared one. It keeps its size and its connections, and calls may be running.
    pub fn start_sharing(&self) {
        self.slots.is_shared.store(true, Ordering::SeqCst);
    }

    pub fn is_shared(&self) -> bool {
        self.slots.is_shared()
    }

    /// How many calls for [`Purpose::Outcomes`] can run at a time.
    pub fn max_settles(&self) -> usize {
        self.turns.len()
    }

    pub fn connector(&self) -> &C {
        &self.slots.connector
    }

    /// Takes a connection for a purpose, and opens it if necessary. Waiting for it and using it must end within
    /// `limit`, plus the connector's allowance for connecting. In a shared pool the limit starts again after the wait,
    /// so that a long queue does not make a call abandon its connection.
    ///
    /// # Errors
    /// If connecting fails or the time limit expires.
    pub async fn checkout(&self, purpose: Purpose, limit: Duration) -> Result<Checkout<C>, C::Error> {
        let connector = self.connector();
        let latest = Instant::now() + limit + connector.connect_allowance();

        let checkout = tokio::time::timeout_at(latest, async {
            let (turn, number, gate) = self.enter(purpose).await;
            let is_stalled = *gate;
            let class = if !self.is_shared() {
                Class::Private
            } else if purpose == Purpose::Lease {
                Class::Lease { is_stalled }
            } else {
                Class::Work { is_stalled }
            };
            let preferred = if self.is_shared() { self.outbox } else { number };
            let mut claim = self.claim(class, preferred).await.ok_or_else(C::timed_out)?;
            claim.gate = Some(gate);
            claim.turn = turn;

            let idle = claim.slot.idle.take().filter(|idle| connector.is_reusable(idle));
            let connection = match idle {
                Some(connection) => connection,
                None => claim.slot.connect(claim.index, &self.slots).await?,
            };

            let now = Instant::now();
            claim.busy_since = Some(now);
            let deadline = if self.is_shared() { now + limit } else { latest.min(now + limit) };
            Ok(Checkout { connection, deadline, claim: Some(claim) })
        });
        checkout.await.unwrap_or_else(|_elapsed| Err(C::timed_out()))
    }

    /// Waits for the gate of a purpose. Returns the turn of a call for outcomes, and the gate with its number.
    async fn enter(&self, purpose: Purpose) -> (Option<OwnedMutexGuard<bool>>, usize, OwnedMutexGuard<bool>) {
        let mut turn = None;
        if purpose == Purpose::Outcomes
            && let Some((index, guard)) = self.try_take_turn()
        {
            turn = Some(guard);
            // The first turn uses the gate of `Settle`. Each further turn tries a spare gate, counted from the last.
            if index > 0 {
                let number = self.gates.len() - index;
                if let Ok(gate) = self.gates[number].clone().try_lock_owned() {
                    return (turn, number, gate);
                }
            }
        }

        let gate_purpose = if purpose == Purpose::Outcomes { Purpose::Settle } else { purpose };
        let number = gate_purpose as usize % self.gates.len();
        let gate = self.gates[number].clone().lock_owned().await;
        (turn, number, gate)
    }

    /// Takes the first free turn, and returns it with its index.
    fn try_take_turn(&self) -> Option<(usize, OwnedMutexGuard<bool>)> {
        for (index, turn) in self.turns.iter().enumerate() {
            if let Ok(guard) = turn.clone().try_lock_owned() {
                return Some((index, guard));
            }
        }
        None
    }

    /// Makes room for a dedicated connection. It counts towards the size of a pool that was created as a shared one.
    ///
    /// # Errors
    /// If there is no room within `limit`.
    pub async fn reserve(&self, limit: Duration) -> Result<Reservation<C>, C::Error> {
        if !self.slots.counts_dedicated {
            return Ok(Reservation(None));
        }

        let claim = tokio::time::timeout(limit, self.claim(Class::Dedicated, self.outbox)).await;
        let mut claim = claim.ok().flatten().ok_or_else(C::timed_out)?;
        claim.slot.idle = None;
        Ok(Reservation(Some(claim)))
    }

    /// Takes a free slot. The permits or the gate guarantee that there is one.
    async fn claim(&self, class: Class, preferred: usize) -> Option<Claim<C>> {
        let permits = self.slots.admission.admit(class).await;
        let has_affinity = C::CACHES_TABLES && self.is_shared() && lock(&self.slots.affinity).is_needed();
        let (index, slot) = if has_affinity {
            self.take_with_affinity(class).await?
        } else {
            let mut free = lock(&self.slots.free);
            let index = self.find_free(&free, class, preferred)?;
            (index, free[index].take()?)
        };

        Some(Claim {
            slots: self.slots.clone(),
            index,
            slot,
            gate: None,
            turn: None,
            busy_since: None,
            _permits: permits,
        })
    }

    /// Takes the outbox's home slot (see `affinity.rs`), or after a short wait the first free slot. The calls that
    /// cannot use their home therefore share few connections.
    async fn take_with_affinity(&self, class: Class) -> Option<(usize, Slot<C>)> {
        let latest = Instant::now() + PATIENCE;
        loop {
            let freed = self.slots.freed.notified();
            let until = {
                let mut free = lock(&self.slots.free);
                let mut affinity = lock(&self.slots.affinity);
                let now = Instant::now();
                let home = if class.is_slow() { None } else { affinity.home(self.outbox, now) };
                let free_home = home.filter(|home| free[*home].is_some());
                let until = home.and_then(|home| affinity.wait_until(home, self.outbox)).min(Some(latest));

                let is_wait_over = until.is_none_or(|until| until <= now);
                if free_home.is_some() || is_wait_over {
                    let index = free_home.or_else(|| self.find_free(&free, class, 0))?;
                    let is_quiet = free.iter().flatten().count() > free.len() * 2 / 3;
                    let mut slot = free[index].take()?;
                    if is_quiet && affinity.is_due_for_replacement(index, now) {
                        slot.idle = None;
                    }
                    affinity.begin_call(index, self.outbox, class.is_slow(), now);
                    return Some((index, slot));
                }
                until?
            };
            let _ = tokio::time::timeout_at(until, freed).await;
        }
    }

    /// The first free slot from `start` on. One with a connection is preferred, except for a dedicated connection.
    fn find_free(&self, free: &[Option<Slot<C>>], class: Class, start: usize) -> Option<usize> {
        let size = free.len();
        let wants_open = !matches!(class, Class::Dedicated);
        let candidates = if self.is_shared() { size } else { 1 };

        let mut second_choice = None;
        for step in 0..candidates {
            let index = (start % size + step) % size;
            let Some(slot) = &free[index] else { continue };
            if slot.idle.is_some() == wants_open {
                return Some(index);
            }
            second_choice.get_or_insert(index);
        }
        second_choice
    }
}

impl<C: Connector> Drop for Pool<C> {
    fn drop(&mut self) {
        lock(&self.slots.affinity).remove_outbox();
    }
}

fn new_gates(count: usize) -> Vec<Arc<tokio::sync::Mutex<bool>>> {
    (0..count).map(|_| Arc::default()).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<C: Connector> Slots<C> {
    fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::SeqCst)
    }
}

impl<C: Connector> Default for Slot<C> {
    fn default() -> Self {
        Self { idle: None, generation: 0, failures: 0, retry_at: None }
    }
}

impl<C: Connector> Slot<C> {
    /// Connects at once after one failure, and with exponential backoff after more.
    async fn connect(&mut self, index: usize, slots: &Slots<C>) -> Result<C::Connection, C::Error> {
        lock(&slots.affinity).connecting(index, Instant::now());
        if let Some(retry_at) = self.retry_at {
            tokio::time::sleep_until(retry_at).await;
        }

        // The attempt counts as failed until it succeeds, because a timeout drops this future.
        self.failures = self.failures.saturating_add(1);
        self.retry_at = self.failures.checked_sub(2).map(|doublings| {
            let bound = exponential(MIN_RECONNECT_DELAY, doublings, MAX_RECONNECT_DELAY);
            Instant::now() + equal_jitter(bound)
        });
        let connection = slots.connector.connect(slots.is_shared()).await?;
        self.failures = 0;
        self.retry_at = None;
        lock(&slots.affinity).connected(index);

        // In a shared pool, an outbox that keeps losing connections must not make all others read from the start.
        let server = if slots.is_shared() { C::server_id(&connection) } else { None };
        let mut newest = lock(&slots.newest);
        let (mut generation, previous_server) = *newest;
        let may_have_changed = server.is_none() || server != previous_server;
        if may_have_changed {
            generation += 1;
        }
        *newest = (generation, server);
        self.generation = generation;
        Ok(connection)
    }
}

impl<C: Connector> Drop for Claim<C> {
    fn drop(&mut self) {
        if let Some(is_stalled) = &mut self.gate {
            **is_stalled = self.busy_since.is_some_and(|since| since.elapsed() >= STALL_TIME);
        }
        lock(&self.slots.free)[self.index] = Some(std::mem::take(&mut self.slot));
        self.slots.freed.notify_waiters();
    }
}

impl<C: Connector> Reservation<C> {
    /// Wraps the dedicated connection. It is closed when it is released.
    pub fn hold(self, connection: C::Connection, limit: Duration) -> Checkout<C> {
        Checkout { connection, deadline: Instant::now() + limit, claim: self.0 }
    }
}

impl<C: Connector> Checkout<C> {
    /// Whether the server may have restarted or changed since this last returned `true` for `seen`, which starts at 0.
    ///
    /// A restart closes all connections, so it suffices to report each newer connection once. Connections to two servers
    /// that both keep running can still alternate, which the caller must detect by the server's identity.
    pub fn is_new_to(&self, seen: &AtomicU64) -> bool {
        let Some(claim) = &self.claim else { return true };
        let is_new = claim.slot.generation > seen.load(Ordering::Relaxed);
        if is_new {
            seen.store(lock(&claim.slots.newest).0, Ordering::Relaxed);
        }
        is_new
    }

    /// Returns the connection to its slot, after a call that succeeded or failed.
    pub fn release(self, has_succeeded: bool) {
        let Self { connection, claim, .. } = self;
        if let Some(mut claim) = claim.filter(|claim| claim.gate.is_some()) {
            claim.slot.idle = Some(connection);
            if has_succeeded {
                claim.busy_since = None;
            }
        }
    }
}

#[cfg(test)]
mod tests;
