//! The value by which a store declares an optional ability.

use std::any::Any;
use std::sync::Arc;

/// Declares that a store's outbox can have branches. It holds a [`Branching`](crate::fan_out::Branching).
///
/// **Audience:** store authors.
// The content is erased, because `Branching` extends the two traits that return this.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FanOutSupport {
    pub(crate) store: Arc<dyn Any + Send + Sync>,
    /// The same store as a `Backend`, if it is one of Posthaste's own.
    pub(crate) backend: Option<Arc<dyn Any + Send + Sync>>,
}
