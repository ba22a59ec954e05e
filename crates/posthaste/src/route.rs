//! The rule that sends records to a destination.

use crate::glob::Glob;

/// Sends records that match all of its patterns to a destination. The first matching route wins.
///
/// ```
/// use posthaste::Route;
///
/// let audit = Route::to("archive").event_type("*.deleted").aggregate_type("order");
/// let rest = Route::to("rabbit");
/// ```
#[derive(Debug, Clone)]
pub struct Route {
    pub(crate) to: String,
    event_type: Option<Glob>,
    aggregate_type: Option<Glob>,
}

impl Route {
    /// Creates a route to the named destination. Without patterns, it matches every record.
    pub fn to(destination: impl Into<String>) -> Self {
        Self { to: destination.into(), event_type: None, aggregate_type: None }
    }

    /// Restricts the route to matching event types.
    pub fn event_type(mut self, pattern: impl Into<String>) -> Self {
        self.event_type = Some(Glob::new(pattern));
        self
    }

    /// Restricts the route to matching aggregate types. A missing type is matched as an empty string.
    pub fn aggregate_type(mut self, pattern: impl Into<String>) -> Self {
        self.aggregate_type = Some(Glob::new(pattern));
        self
    }

    /// The destination, if this route matches.
    pub(crate) fn destination_for(&self, event_type: &str, aggregate_type: &str) -> Option<&str> {
        let matches = self.event_type.as_ref().is_none_or(|glob| glob.matches(event_type))
            && self.aggregate_type.as_ref().is_none_or(|glob| glob.matches(aggregate_type));
        matches.then_some(&self.to)
    }
}
