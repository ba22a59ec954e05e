//! The rules for targets that share one endpoint, such as the event types of one URL.
//!
//! They fail separately, but compete for the same capacity.

use crate::publisher::{FailureClass, FailureScope, PublishError};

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
