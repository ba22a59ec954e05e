//! The start of a request.

use std::time::Instant;

/// When a request began.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    /// Its sequence number among the starts and results of its publisher.
    pub(crate) number: u64,
    pub(crate) at: Instant,
    /// Identifies the relay within its group.
    pub(crate) relay: usize,
}
