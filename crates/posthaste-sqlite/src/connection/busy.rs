//! Busy handlers, which retry while another connection holds a lock.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use posthaste::internal::backoff::exponential;
use rusqlite::Connection;

const MIN_RETRY_DELAY: Duration = Duration::from_micros(50);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(1);

/// Installs a busy handler that retries the write lock every millisecond for up to `timeout`.
///
/// SQLite's default handler sleeps for up to 100 ms between attempts, so continuous writers can starve a producer until
/// it times out. Frequent attempts let the producer take the lock between their transactions.
///
/// # Errors
/// If SQLite rejects the handler.
pub fn fair_busy_timeout(connection: &mut Connection, timeout: Duration) -> rusqlite::Result<()> {
    connection.busy_handler(Some(handler_for(timeout)))
}

/// Assigns one of a fixed set of handlers to a timeout. A busy handler is a plain function (rusqlite accepts closures
/// only since 0.41), so it cannot capture its timeout.
fn handler_for(timeout: Duration) -> fn(i32) -> bool {
    let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX).max(1);
    let claim = |assigned: &AtomicU64| {
        let previous = assigned.compare_exchange(0, millis, Ordering::Relaxed, Ordering::Relaxed);
        previous.is_ok() || previous == Err(millis)
    };

    // If all handlers are assigned, use the one with the nearest timeout.
    let distance = |handler: &usize| TIMEOUTS[*handler].load(Ordering::Relaxed).abs_diff(millis);
    let handler = TIMEOUTS.iter().position(claim).or_else(|| (0..TIMEOUTS.len()).min_by_key(distance));
    HANDLERS[handler.unwrap_or(0)]
}

/// The timeout of each handler in milliseconds, or 0 if it is unassigned.
static TIMEOUTS: [AtomicU64; 16] = [const { AtomicU64::new(0) }; 16];

const HANDLERS: [fn(i32) -> bool; 16] = [
    wait::<0>, wait::<1>, wait::<2>, wait::<3>, wait::<4>, wait::<5>, wait::<6>, wait::<7>, wait::<8>,
    wait::<9>, wait::<10>, wait::<11>, wait::<12>, wait::<13>, wait::<14>, wait::<15>,
];

thread_local! {
    /// The start of the current lock wait. A thread waits for one lock at a time.
    static WAITING_SINCE: Cell<Instant> = Cell::new(real_now());
}

fn wait<const HANDLER: usize>(attempt: i32) -> bool {
    let limit = TIMEOUTS[HANDLER].load(Ordering::Relaxed);
    retry_if(attempt, |waited| waited < Duration::from_millis(limit))
}

/// Sleeps and returns `true` if `may_wait` accepts the time waited so far.
pub(super) fn retry_if(attempt: i32, may_wait: impl Fn(Duration) -> bool) -> bool {
    if attempt == 0 {
        WAITING_SINCE.set(real_now());
    }
    let retries = may_wait(WAITING_SINCE.get().elapsed());
    if retries {
        back_off(attempt);
    }
    retries
}

/// Sleeps briefly, twice as long with each attempt.
pub(super) fn back_off(attempt: i32) {
    #[expect(clippy::disallowed_methods, reason = "SQLite's calls block the connection's thread anyway")]
    thread::sleep(exponential(MIN_RETRY_DELAY, u32::try_from(attempt).unwrap_or(0), MAX_RETRY_DELAY));
}

/// The system's monotonic time. Timeouts limit real work, so they ignore the injected clock.
pub(super) fn real_now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "the only read of real time, for timeouts")]
    Instant::now()
}
