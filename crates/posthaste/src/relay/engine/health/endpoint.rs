//! The rules for targets that share one endpoint, such as the event types of one URL.
//!
//! They fail separately, but compete for the same capacity.

use crate::publisher::{FailureClass, FailureScope, PublishError};

/// After this many other starts, a failing target gets a slot even if healthy records wait.
const STARTS_PER_TURN: usize = 7;

/// Whether an error is charged to the endpoint instead of its target. `fails_alone`: the target keeps failing, and
/// the endpoint has no outage.
pub(super) fn concerns_endpoint(error: &PublishError, fails_alone: bool) -> bool {
    let may_be_overload = matches!(error.class(), FailureClass::Unavailable | FailureClass::Throttled { .. });
    match error.scope() {
        None => false,
        Some(FailureScope::Target) => true,
        Some(FailureScope::Unknown) => error.retry_after().is_some() || (may_be_overload && !fails_alone),
    }
}

/// Whether a failing target may take another slot. A quarter stays free, so that a healthy record starts at once.
pub(super) fn has_spare_slot(in_flight: usize, limit: usize) -> bool {
    in_flight < limit - limit / 4
}

/// Keeps healthy traffic from starving the failing targets, which may have been repaired.
#[derive(Debug, Default)]
pub(super) struct Endpoint {
    healthy_starts: usize,
}

impl Endpoint {
    pub(super) fn started(&mut self, is_failing: bool) {
        self.healthy_starts = if is_failing { 0 } else { self.healthy_starts.saturating_add(1) };
    }

    pub(super) fn prefers_healthy(&self) -> bool {
        self.healthy_starts < STARTS_PER_TURN
    }
}
