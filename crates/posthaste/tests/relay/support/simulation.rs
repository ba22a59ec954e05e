//! Runs many seeds of a case in simulated time.

use std::ops::Range;

/// Runs a future in simulated time, and then ends the tasks that it has started.
pub(crate) fn simulate<T>(run: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(run)
}

/// The seeds of a test. `POSTHASTE_SEED` overrides the first, and `POSTHASTE_SEEDS` their number.
pub(crate) fn seeds(usual: u64) -> Range<u64> {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = setting("POSTHASTE_SEED", 0);
    first..first + setting("POSTHASTE_SEEDS", usual)
}

pub(crate) fn pick<T: Copy>(choices: &[T], random: &mut fastrand::Rng) -> T {
    choices[random.usize(..choices.len())]
}
