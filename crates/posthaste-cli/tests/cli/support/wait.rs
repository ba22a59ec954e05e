//! Waits for conditions.

use std::fmt::Debug;
use std::thread;
use std::time::Duration;

use tokio::time::Instant;

/// Polls until a value is accepted, and returns it. Panics with the last value after two minutes, which is ten times
/// what any wait takes on an idle machine.
pub(crate) fn until_matches<T: Debug>(
    what: &str,
    mut poll: impl FnMut() -> T,
    mut accept: impl FnMut(&T) -> bool,
) -> T {
    let wait_started = Instant::now();
    loop {
        let poll_started = Instant::now();
        let value = poll();
        if accept(&value) {
            return value;
        }
        let waited = wait_started.elapsed();
        assert!(waited < Duration::from_mins(2), "timed out waiting for {what:?}; last value: {value:?}");

        // A poll that starts the binary is expensive, so it backs off as the wait grows. A cheap poll stays frequent.
        let pause = (waited / 3).min(poll_started.elapsed() * 6);
        thread::park_timeout(pause.clamp(Duration::from_millis(10), Duration::from_millis(400)));
    }
}

/// Polls until a value exists, and returns it.
pub(crate) fn until_some<T: Debug>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    until_matches(what, poll, Option::is_some).unwrap()
}

/// Polls until a condition holds.
pub(crate) fn until(what: &str, condition: impl FnMut() -> bool) {
    until_matches(what, condition, |holds| *holds);
}
