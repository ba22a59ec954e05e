//! The routes from each outbox to the destinations.

use posthaste::Glob;

use super::nearest::nearest;
use crate::failure::Failure;

/// In the destination of a route, this stands for the name of the outbox.
const OUTBOX: &str = "{outbox}";

/// A route. An absent pattern matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) outbox: Option<String>,
    pub(crate) event_type: Option<String>,
    pub(crate) aggregate_type: Option<String>,
    pub(crate) to: String,
}

/// The validated routes. There are none if everything goes to one destination.
#[derive(Debug, Clone, Default)]
pub(crate) struct Routes {
    routes: Vec<Route>,
    /// The names of the named destinations.
    destinations: Vec<String>,
}

impl Routes {
    pub(super) fn new(routes: Vec<Route>, destinations: Vec<String>) -> Result<Self, Failure> {
        let names = || destinations.iter().map(String::as_str);
        if let Some(route) = routes.iter().find(|route| !names().any(|name| route.may_name(name))) {
            let failure =
                Failure::bad_input(format!("a route refers to {}, which is not a destination", route.to));
            let nearest = nearest(&route.to, names());
            return Err(failure
                .hint("define it in a [destinations.NAME] table")
                .suggest("destination", nearest));
        }
        if routes.is_empty() && destinations.len() > 1 {
            let failure = Failure::bad_input("there are several destinations but no routes");
            return Err(failure.hint(
                "add a [[routes]] table with `to`, and optionally `event_type`, `aggregate_type` or `outbox`",
            ));
        }
        Ok(Self { routes, destinations })
    }

    /// The routes as they are configured.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Route> {
        self.routes.iter()
    }

    /// The routes that apply to an outbox. One whose `{outbox}` results in an unknown destination does not.
    pub(crate) fn of(&self, outbox: &str) -> Vec<posthaste::Route> {
        self.resolve(|route, destination| route.leads(outbox, destination))
    }

    /// The routes of all outboxes that could exist.
    pub(crate) fn of_any_outbox(&self) -> Vec<posthaste::Route> {
        self.resolve(Route::may_name)
    }

    /// Whether an outbox uses a destination. One that no route names counts as used, so that a relay rejects it.
    pub(crate) fn may_reach(&self, outbox: &str, destination: &str) -> bool {
        self.iter().any(|route| route.leads(outbox, destination))
            || !self.iter().any(|route| route.may_name(destination))
    }

    fn resolve(&self, leads: impl Fn(&Route, &str) -> bool) -> Vec<posthaste::Route> {
        if let ([only], []) = (self.destinations.as_slice(), self.routes.as_slice()) {
            return vec![posthaste::Route::to(only)];
        }
        let pairs = self.iter().flat_map(|route| self.destinations.iter().map(move |to| (route, to)));
        let convert = |(Route { event_type, aggregate_type, .. }, to): (&Route, &String)| {
            let route = event_type.iter().fold(posthaste::Route::to(to), posthaste::Route::event_type);
            aggregate_type.iter().fold(route, posthaste::Route::aggregate_type)
        };
        pairs.filter(|(route, to)| leads(route, to)).map(convert).collect()
    }
}

impl Route {
    fn leads(&self, outbox: &str, destination: &str) -> bool {
        self.to.replace(OUTBOX, outbox) == destination
            && self.outbox.as_ref().is_none_or(|pattern| Glob::new(pattern).matches(outbox))
    }

    /// Whether it names a destination for some outbox.
    fn may_name(&self, destination: &str) -> bool {
        !self.to.contains(['*', '?']) && Glob::new(self.to.replace(OUTBOX, "?*")).matches(destination)
    }
}
