//! How long outcomes are collected into a batch.

use std::time::Duration;

use crate::relay::config::Config;

const DEFAULT_URGENT: Duration = Duration::from_millis(2);
/// Outcomes that nothing waits for are collected for this many poll intervals.
const POLLS_PER_BATCH: u32 = 4;

/// A long wait saves transactions, and adds to the duplicates after a crash. A short one applies if something waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Linger {
    urgent: Duration,
    /// `None` if `settle_linger` is set, which then applies to every outcome.
    relaxed: Option<Duration>,
    /// From this many outcomes on, the next fetch waits for the buffer space that they occupy.
    crowded: usize,
}

impl Linger {
    pub(super) fn new(config: &Config) -> Self {
        let settings = &config.settings;
        // Outcomes must be persisted well before the lease can expire.
        let poll_interval = settings.poll_interval.min(settings.idle_poll);
        let relaxed = (poll_interval * POLLS_PER_BATCH).min(settings.lease / 10);

        Self {
            urgent: settings.settle_linger.unwrap_or(DEFAULT_URGENT.min(relaxed)),
            relaxed: settings.settle_linger.is_none().then_some(relaxed),
            crowded: settings.window_rows / config.destinations.len() / 8,
        }
    }

    /// Whether this many outcomes are urgent, whatever they are.
    pub(super) fn is_urgent(&self, outcomes: usize) -> bool {
        self.relaxed.is_none() || outcomes >= self.crowded
    }

    pub(super) fn crowded(&self) -> usize {
        self.crowded
    }

    pub(super) fn duration(&self, is_urgent: bool) -> Duration {
        if is_urgent { self.urgent } else { self.relaxed.unwrap_or(self.urgent) }
    }
}
