//! Adverse conditions. `--messages` always counts the messages that are delivered.

use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The delay of a delayed message, and the backoff of a failed one.
pub(crate) const DELAY: Duration = Duration::from_millis(1);
/// The event type and aggregate type of messages that must not be delivered.
pub(crate) const BACKLOG_TYPE: &str = "bench.backlog";
/// The name of the second destination, which is paused or unavailable.
pub(crate) const DEGRADED: &str = "degraded";

/// An adverse condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Degraded {
    /// Every message is delayed by 1 ms
    Delayed,
    /// 10 % of the messages fail once
    Failing,
    /// The backlog waits for one delayed message with the same key
    BlockedKey,
    /// The backlog waits for a second destination, which is paused
    Paused,
    /// The backlog waits for a second destination, which is unavailable
    Unavailable,
    /// Another transaction has inserted the backlog and stays open (PostgreSQL and MySQL)
    Uncommitted,
}

impl Degraded {
    /// The default backlog, as a multiple of the delivered messages.
    pub(crate) fn backlog_factor(self) -> u64 {
        match self {
            Self::Delayed | Self::Failing => 0,
            Self::Paused | Self::Unavailable | Self::Uncommitted => 1,
            Self::BlockedKey => 10,
        }
    }

    /// The number of retries in a correct run.
    pub(crate) fn retries(self, messages: u64) -> u64 {
        if self == Self::Failing { (0..messages).filter(|number| fails(*number)).count() as u64 } else { 0 }
    }
}

/// Picks one message of every ten, at a varying offset so that the failures spread over all keys.
pub(crate) fn fails(number: u64) -> bool {
    fastrand::Rng::with_seed(number / 10).u64(..10) == number % 10
}
