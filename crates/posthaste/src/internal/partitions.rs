//! Partition maintenance, in terms that PostgreSQL and MySQL share.

use std::time::Duration;

pub use crate::admin::ExpiredCopies;

/// The length of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Period {
    Day,
    Month,
}

/// The options of `posthaste partitions`.
#[derive(Debug, Clone)]
pub struct PartitionRequest {
    pub period: Period,
    /// `None` selects the default of the store.
    pub lookahead: Option<Duration>,
    /// How long a partition is kept after it ends. `None` drops none.
    pub retention: Option<Duration>,
    pub include_dead: bool,
    pub lock_name: Option<String>,
    pub allow_blocking: bool,
}

/// What one run has changed.
#[derive(Debug, Default)]
pub struct PartitionChanges {
    pub created: Vec<String>,
    pub dropped: Vec<String>,
    /// The expired partitions that contain unpublished messages.
    pub kept: Vec<String>,
    pub postponed: Vec<String>,
    /// The result for the branches, which have no partitions.
    pub copies: ExpiredCopies,
}
