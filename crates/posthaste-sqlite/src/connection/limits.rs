//! The deadline and lock timeout of the current operation, enforced by SQLite's callbacks.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rusqlite::Connection;

use super::busy::{real_now, retry_if};

/// Virtual machine instructions between deadline checks. They take well under a millisecond.
const CHECK_INTERVAL: i32 = 10_000;
/// The lock timeout of work that can be postponed.
const SHORT_LOCK_TIMEOUT: Duration = Duration::from_millis(250);

thread_local! {
    /// The limits of this thread's connection, for the busy handler, which cannot capture them.
    static LIMITS: RefCell<Option<Arc<Limits>>> = const { RefCell::new(None) };
}

/// The time limits of one connection.
#[derive(Debug)]
pub(crate) struct Limits {
    base: Instant,
    time_limit: Duration,
    busy_timeout: Duration,
    /// The current operation's deadline, in microseconds after `base`.
    deadline: AtomicU64,
    /// The current lock timeout, in microseconds.
    lock_timeout: AtomicU64,
}

impl Limits {
    pub(super) fn new(time_limit: Duration, busy_timeout: Duration) -> Self {
        let deadline = AtomicU64::new(u64::MAX);
        let lock_timeout = AtomicU64::new(micros(busy_timeout));
        Self { base: real_now(), time_limit, busy_timeout, deadline, lock_timeout }
    }

    /// Applies the limits to a connection, which must then stay on this thread.
    pub(super) fn install(self: &Arc<Self>, connection: &mut Connection) -> rusqlite::Result<()> {
        let limits = Arc::clone(self);
        connection.progress_handler(CHECK_INTERVAL, Some(move || limits.is_expired())).into_result()?;
        LIMITS.set(Some(Arc::clone(self)));
        connection.busy_handler(Some(on_busy))
    }

    /// Resets the limits for a new operation. Time spent in the queue counts towards the deadline.
    pub(super) fn start(&self, queued_at: Instant) {
        let deadline = queued_at.saturating_duration_since(self.base).saturating_add(self.time_limit);
        self.deadline.store(micros(deadline), Ordering::Relaxed);
        self.lock_timeout.store(micros(self.busy_timeout), Ordering::Relaxed);
    }

    /// Removes the current operation's deadline. The lock timeout still applies.
    pub(crate) fn clear_deadline(&self) {
        self.deadline.store(u64::MAX, Ordering::Relaxed);
    }

    /// Runs work that can be postponed, or that blocks other connections while it waits for a lock.
    pub(crate) fn with_short_lock_timeout<T>(&self, work: impl FnOnce() -> T) -> T {
        self.with_lock_timeout(SHORT_LOCK_TIMEOUT, work)
    }

    pub(super) fn with_lock_timeout<T>(&self, timeout: Duration, work: impl FnOnce() -> T) -> T {
        self.lock_timeout.store(micros(timeout), Ordering::Relaxed);
        let value = work();
        self.lock_timeout.store(micros(self.busy_timeout), Ordering::Relaxed);
        value
    }

    fn is_expired(&self) -> bool {
        micros(self.base.elapsed()) >= self.deadline.load(Ordering::Relaxed)
    }
}

fn on_busy(attempt: i32) -> bool {
    let Some(limits) = LIMITS.with_borrow(Clone::clone) else { return false };
    retry_if(attempt, |waited| {
        micros(waited) < limits.lock_timeout.load(Ordering::Relaxed) && !limits.is_expired()
    })
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Unifies the return types of a method that is infallible in some versions of rusqlite.
trait IntoResult {
    fn into_result(self) -> rusqlite::Result<()>;
}

impl IntoResult for () {
    fn into_result(self) -> rusqlite::Result<()> {
        Ok(self)
    }
}

impl IntoResult for rusqlite::Result<()> {
    fn into_result(self) -> rusqlite::Result<()> {
        self
    }
}
