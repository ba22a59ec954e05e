//! Routing of records to destinations.

use super::destination::Destination;
use crate::error::Error;
use crate::record::Record;
use crate::route::Route;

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
