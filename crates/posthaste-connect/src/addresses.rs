//! Chooses among the addresses of a server, so that a silent node does not hide the others.
//!
//! A frozen process still accepts TCP connections, so an attempt must include the protocol's handshake. A caller's own
//! time limit can end the search early, so silent addresses are remembered and tried last. So are those that refuse
//! writes, or a replica would hide a primary that was silent once.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, Stream, StreamExt};
use tokio::time::{Instant, timeout, timeout_at};

/// How long a failed address is tried last. Afterwards it gets its share of the connections again.
const AVOIDED_FOR: Duration = Duration::from_mins(10);
/// A total time limit is divided among at most this many addresses, so that each has time for a handshake.
const MAX_SHARES: u32 = 4;

/// The time limit for connecting.
#[derive(Debug, Clone, Copy)]
pub enum Limit {
    PerAddress(Duration),
    /// The addresses share this time, which the caller enforces. An attempt that exceeds its share continues beside
    /// the next one, because the node may only be slow.
    Total(Duration),
}

/// Why connecting failed.
#[derive(Debug)]
pub enum ConnectError<E> {
    /// The name has no address, or the socket could not be opened.
    Unreachable(io::Error),
    TimedOut,
    /// The server was reached, but the handshake failed.
    Handshake(E),
}

impl<E> ConnectError<E> {
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Handshake(_))
    }

    /// How far the attempt got. The one that got furthest explains the most.
    fn progress(&self) -> u8 {
        match self {
            Self::Unreachable(_) => 0,
            Self::TimedOut => 1,
            Self::Handshake(_) => 2,
        }
    }
}

/// Orders the addresses of one server or cluster. Clones share what they have learned.
#[derive(Debug, Clone, Default)]
pub struct AddressOrder(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// When each address was last silent, or refused a write.
    failed_at: HashMap<SocketAddr, Instant>,
    /// The address that an HTTP client probably uses, if it has a choice.
    preferred: Option<SocketAddr>,
    /// The address that has answered the newest HTTP request, and when that request began.
    newest_answer: Option<(SocketAddr, Instant)>,
}

impl AddressOrder {
    /// The order that all stores of the process share. A relay that waits for its database opens a new store each time.
    pub fn of_databases() -> &'static Self {
        static SHARED: LazyLock<AddressOrder> = LazyLock::new(AddressOrder::default);
        &SHARED
    }

    /// Tries each address of each host, until `open` succeeds. `open` also gets the host's name, for TLS.
    ///
    /// # Errors
    /// The error of the attempt that got furthest.
    pub async fn connect<'a, T, E, F>(
        &self,
        hosts: &[(&'a str, u16)],
        limit: Limit,
        open: impl Fn(&'a str, SocketAddr) -> F,
    ) -> Result<T, ConnectError<E>>
    where
        F: Future<Output = Result<T, ConnectError<E>>>,
    {
        let (Limit::PerAddress(time) | Limit::Total(time)) = limit;
        let began = Instant::now();
        let mut failures = Vec::new();
        let mut candidates = lookup_all(hosts, time, &mut failures).await;
        self.sort(&mut candidates, |(_, address)| *address);

        let mut overdue = FuturesUnordered::new();
        for (index, &(name, address)) in candidates.iter().enumerate() {
            let has_next = index + 1 < candidates.len();
            let was_avoided = self.is_avoided(address);
            let was_refused = failures.iter().any(ConnectError::is_refusal);

            let mut attempt = Box::pin(open(name, address));
            let turn = async {
                let time = match limit {
                    Limit::PerAddress(_) => time,
                    Limit::Total(_) if has_next => share(time, candidates.len()),
                    // The refusal must be reported before the caller times out.
                    Limit::Total(_) if was_refused => {
                        return timeout_at(began + time / 8 * 7, &mut attempt).await;
                    }
                    // The last address has the least time. It never counts as silent, so the next search begins with it.
                    Limit::Total(_) => return Ok(attempt.as_mut().await),
                };
                timeout(time, self.attempt(address, &mut attempt)).await
            };
            let result = tokio::select! {
                biased;
                Some(connection) = first_success(&mut overdue, &mut failures) => return Ok(connection),
                result = turn => result,
            };

            match result {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) => failures.push(error),
                Err(_elapsed) => {
                    if has_next && !was_avoided {
                        let port = Some(address.port()).filter(|port| *port != 0);
                        tracing::warn!(host = name, ip = %address.ip(), port, "a node does not answer; trying the next one");
                    }
                    match limit {
                        Limit::Total(_) => overdue.push(attempt),
                        Limit::PerAddress(_) => failures.push(ConnectError::TimedOut),
                    }
                }
            }
        }

        // Waiting for a silent node would report a refused login as a timeout.
        let was_refused = failures.iter().any(ConnectError::is_refusal);
        if !was_refused && let Some(connection) = first_success(&mut overdue, &mut failures).await {
            return Ok(connection);
        }
        Err(failures.into_iter().max_by_key(ConnectError::progress).unwrap_or(ConnectError::TimedOut))
    }

    /// Moves the items with failed addresses to the end, with the most recent failure last.
    pub fn sort<T>(&self, items: &mut [T], address_of: impl Fn(&T) -> SocketAddr) {
        let mut state = self.state();
        state.failed_at.retain(|_, at| at.elapsed() < AVOIDED_FOR);
        items.sort_by_key(|item| state.failed_at.get(&address_of(item)).copied());
    }

    /// Runs an attempt to connect. If that is cancelled, as by a timeout, the address counts as silent.
    pub async fn attempt<T>(&self, address: SocketAddr, attempt: impl Future<Output = T>) -> T {
        on_cancel(attempt, || self.avoid(address)).await
    }

    /// Records that an address has stopped answering, or refuses writes.
    pub fn avoid(&self, address: SocketAddr) {
        self.state().failed_at.insert(address, Instant::now());
    }

    /// Returns to the order in which the names resolve.
    pub fn reset(&self) {
        self.state().failed_at.clear();
    }

    /// Whether an address has failed recently.
    pub fn is_avoided(&self, address: SocketAddr) -> bool {
        self.state().failed_at.get(&address).is_some_and(|at| at.elapsed() < AVOIDED_FOR)
    }

    /// Resolves a name for an HTTP client, which opens its connections itself. The addresses have port 0.
    ///
    /// # Errors
    /// The name cannot be resolved.
    pub async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let mut addresses = lookup(name, 0).await?;
        self.sort(&mut addresses, |address| *address);
        self.state().preferred = addresses.first().copied().filter(|_| addresses.len() > 1);
        Ok(addresses)
    }

    /// Runs a request of such a client. If it is cancelled, or if `is_unanswered` accepts its error, new connections
    /// prefer the next address. A response restores the place of its address, which `peer_of` returns.
    ///
    /// # Errors
    /// The request's error.
    pub async fn request<T, E>(
        &self,
        request: impl Future<Output = Result<T, E>>,
        peer_of: impl FnOnce(&T) -> Option<SocketAddr>,
        is_unanswered: impl FnOnce(&E) -> bool,
    ) -> Result<T, E> {
        let began = Instant::now();
        let result = on_cancel(request, || self.avoid_preferred(began)).await;
        match result.as_ref().map(peer_of) {
            Ok(Some(peer)) => self.record_answer(peer, began),
            Err(error) if is_unanswered(error) => self.avoid_preferred(began),
            Ok(None) | Err(_) => {}
        }
        result
    }

    fn record_answer(&self, mut address: SocketAddr, request_began: Instant) {
        address.set_port(0);
        let mut state = self.state();
        if state.failed_at.remove(&address).is_some() {
            state.preferred = Some(address);
        }
        if state.newest_answer.is_none_or(|(_, began)| began <= request_began) {
            state.newest_answer = Some((address, request_began));
        }
    }

    fn avoid_preferred(&self, request_began: Instant) {
        let mut state = self.state();
        // A request from before the last change says nothing about the address that is preferred now.
        let is_outdated = state.failed_at.values().any(|at| *at > request_began);
        // A node that has answered a later request is not silent.
        let is_overtaken = state
            .newest_answer
            .is_some_and(|(address, began)| state.preferred == Some(address) && began > request_began);

        if !is_outdated
            && !is_overtaken
            && let Some(address) = state.preferred.take()
        {
            state.failed_at.insert(address, Instant::now());
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The distinct addresses of a name, in the system's order.
///
/// # Errors
/// The name cannot be resolved.
pub async fn lookup(name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = Vec::new();
    for address in tokio::net::lookup_host((name, port)).await? {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

/// The part of a total time limit that each of several addresses gets.
pub fn share(total: Duration, addresses: usize) -> Duration {
    total / u32::try_from(addresses).unwrap_or(u32::MAX).clamp(1, MAX_SHARES)
}

/// Each address of each host, with the host's name. Adds failed lookups to `failures`.
async fn lookup_all<'a, E>(
    hosts: &[(&'a str, u16)],
    time: Duration,
    failures: &mut Vec<ConnectError<E>>,
) -> Vec<(&'a str, SocketAddr)> {
    let mut candidates = Vec::new();
    for &(name, port) in hosts {
        match timeout(time, lookup(name, port)).await {
            Ok(Ok(addresses)) => candidates.extend(addresses.into_iter().map(|address| (name, address))),
            Ok(Err(error)) => failures.push(ConnectError::Unreachable(error)),
            Err(_elapsed) => failures.push(ConnectError::TimedOut),
        }
    }
    candidates
}

/// Waits until an attempt succeeds or none is left. Adds the errors to `failures`.
async fn first_success<T, E>(
    attempts: &mut (impl Stream<Item = Result<T, E>> + Unpin),
    failures: &mut Vec<E>,
) -> Option<T> {
    loop {
        match attempts.next().await? {
            Ok(connection) => return Some(connection),
            Err(error) => failures.push(error),
        }
    }
}

/// Runs `work`, and calls `action` if it is dropped before its end.
async fn on_cancel<T>(work: impl Future<Output = T>, action: impl FnOnce()) -> T {
    struct Guard<F: FnOnce()>(Option<F>);

    impl<F: FnOnce()> Drop for Guard<F> {
        fn drop(&mut self) {
            if let Some(action) = self.0.take() {
                action();
            }
        }
    }

    let mut guard = Guard(Some(action));
    let result = work.await;
    guard.0.take();
    result
}
