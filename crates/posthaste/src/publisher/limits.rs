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
    pub(crate) has_one_endpoint: bool,
}

impl PublisherLimits {
    /// The limits of a service's own code. A usual pool has ten connections, and the service needs most of them for its
    /// requests.
    pub(crate) const HANDLER: Self = Self {
        max_in_flight: Some(4),
        publish_timeout: Some(Duration::from_secs(30)),
        has_one_endpoint: false,
    };

    /// Says whether the publisher's targets are kinds of message for one endpoint, whose capacity they share.
    #[doc(hidden)]
    #[must_use]
    pub fn with_one_endpoint(self, has_one_endpoint: bool) -> Self {
        Self { has_one_endpoint, ..self }
    }
}
