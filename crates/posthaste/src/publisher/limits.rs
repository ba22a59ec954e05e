//! The limits that a publisher asks for.

use std::time::Duration;

/// The defaults that a publisher gives its destination. See [`Publisher::posthaste_limits`](crate::Publisher::posthaste_limits).
///
/// **Audience:** authors of a publisher that wraps another, who only pass it on.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct PublisherLimits {
    pub(crate) max_in_flight: Option<usize>,
    pub(crate) publish_timeout: Option<Duration>,
}
