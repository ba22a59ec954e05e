//! A real destination for a benchmark.

use std::sync::Arc;
use std::time::Duration;

use posthaste::Publisher;

/// The timeout that a [`Destination`]'s publishers should have. It is long, because a repeated publish invalidates a run.
pub const PUBLISH_TIMEOUT: Duration = Duration::from_secs(45);

/// A real destination for the relays of a benchmark.
#[non_exhaustive]
pub struct Destination {
    /// Its kind in reports, such as `amqp`.
    pub name: &'static str,
    /// The publisher that the relays use.
    pub publisher: Arc<dyn Publisher>,
    /// The publisher that is measured without a relay or database.
    pub baseline: Arc<dyn Publisher>,
}

impl Destination {
    /// Creates a destination. The two publishers may be the same.
    pub fn new(name: &'static str, publisher: Arc<dyn Publisher>, baseline: Arc<dyn Publisher>) -> Self {
        Self { name, publisher, baseline }
    }
}
