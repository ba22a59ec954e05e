//! Routing of records to destinations.

use super::destination::Destination;
use crate::admin::Glob;
use crate::error::Error;
use crate::record::Record;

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
    to: String,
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

/// Where a record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Routed {
    /// To the served destination with this index.
    To(usize),
    /// To a destination that other relays serve.
    Elsewhere,
    /// No route matches.
    Unrouted,
}

/// The routes of a relay, resolved.
#[derive(Debug, Default)]
pub(super) struct Routing {
    /// Empty: everything goes to the only destination.
    routes: Vec<(Route, Routed)>,
}

impl Routing {
    /// Resolves the routes. The served destinations are indexed in configuration order.
    pub(super) fn new(routes: Vec<Route>, destinations: &[Destination]) -> Result<Self, Error> {
        let served = || destinations.iter().filter(|destination| destination.publisher.is_some());
        let resolve = |route: Route| match served().position(|destination| destination.name == route.to) {
            Some(number) => Ok((route, Routed::To(number))),
            None if destinations.iter().any(|one| one.name == route.to) => Ok((route, Routed::Elsewhere)),
            None => Err(unknown(&route.to, destinations)),
        };
        let routes: Vec<_> = routes.into_iter().map(resolve).collect::<Result<_, _>>()?;
        if let Some(idle) = served().find(|one| routes.iter().all(|(route, _)| route.to != one.name)) {
            return Err(Error::invalid_input(format!("no route refers to the destination `{}`", idle.name)));
        }
        Ok(Self { routes })
    }

    /// Whether this relay may skip records.
    pub(super) fn is_partial(&self) -> bool {
        !self.routes.is_empty()
    }

    pub(super) fn of(&self, record: &Record) -> Routed {
        if self.routes.is_empty() {
            return Routed::To(0);
        }
        let (event_type, aggregate_type) = (&record.event_type, record.aggregate.aggregate_type());
        let found =
            self.routes.iter().find(|(route, _)| route.destination_for(event_type, aggregate_type).is_some());
        found.map_or(Routed::Unrouted, |(_, routed)| *routed)
    }
}

fn unknown(to: &str, destinations: &[Destination]) -> Error {
    let known: Vec<_> = destinations.iter().map(|one| format!("`{}`", one.name)).collect();
    let known = known.join(", ");
    Error::invalid_input(format!("a route refers to `{to}`, which is not one of the destinations: {known}"))
}
