//! The routes from each outbox to the destinations.

use std::collections::{BTreeMap, BTreeSet};

use posthaste::Glob;

use super::nearest::nearest;
use crate::failure::Failure;

/// In the destination of a route, this stands for the name of the outbox.
pub(super) const OUTBOX: &str = "{outbox}";

/// A route. An absent pattern matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) outbox: Option<String>,
    pub(crate) event_type: Option<String>,
    pub(crate) aggregate_type: Option<String>,
    /// Patterns by the header's name.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) to: Vec<String>,
}

/// The validated routes. There are none if everything goes to one destination.
#[derive(Debug, Clone, Default)]
pub(crate) struct Routes {
    all: Vec<Route>,
    /// The names of the named destinations.
    destinations: Vec<String>,
    /// Those that have `branch = true`.
    with_branch: Vec<String>,
}

impl Routes {
    pub(super) fn new(
        routes: Vec<Route>,
        destinations: Vec<String>,
        with_branch: Vec<String>,
    ) -> Result<Self, Failure> {
        let names = || destinations.iter().map(String::as_str);
        let mut targets = routes.iter().flat_map(|route| &route.to);
        if let Some(to) = targets.find(|to| !names().any(|name| may_name(to, name))) {
            return Err(Failure::bad_input(format!("a route refers to {to}, which is not a destination"))
                .hint("define it in a [destinations.NAME] table")
                .suggest("destination", nearest(to, names())));
        }
        if routes.is_empty() && destinations.len() > 1 {
            let failure = Failure::bad_input("there are several destinations but no routes");
            return Err(failure.hint(
                "add a [[routes]] table with `to`, and optionally `event_type`, `aggregate_type` or `outbox`",
            ));
        }
        Ok(Self { all: routes, destinations, with_branch })
    }

    /// The routes as they are configured.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Route> {
        self.all.iter()
    }

    pub(super) fn is_defined(&self, destination: &str) -> bool {
        self.destinations.iter().any(|name| name == destination)
    }

    /// A route with its destinations for an outbox, unless `{outbox}` results in an unknown one.
    pub(super) fn apply(&self, route: &Route, outbox: &str) -> Option<Route> {
        let to: Vec<_> = route.to.iter().map(|to| to.replace(OUTBOX, outbox)).collect();
        to.iter().all(|to| self.is_defined(to)).then(|| Route { to, ..route.clone() })
    }

    /// The routes that apply to an outbox, each with its destinations.
    pub(super) fn resolve(&self, outbox: &str) -> Vec<Route> {
        if let ([only], []) = (self.destinations.as_slice(), self.all.as_slice()) {
            return vec![Route { to: vec![only.clone()], ..Route::default() }];
        }
        self.iter()
            .filter(|route| route.is_for(outbox))
            .filter_map(|route| self.apply(route, outbox))
            .collect()
    }

    /// The routes of an outbox, as a relay applies them.
    pub(crate) fn of(&self, outbox: &str) -> Vec<posthaste::Route> {
        self.resolve(outbox).iter().map(Route::convert).collect()
    }

    /// A route to each destination that some outbox could use.
    pub(crate) fn of_any_outbox(&self) -> Vec<posthaste::Route> {
        self.destinations.iter().filter(|name| self.is_named(name)).map(posthaste::Route::to).collect()
    }

    /// Whether a route names a destination for some outbox.
    pub(crate) fn is_named(&self, destination: &str) -> bool {
        self.all.is_empty() || self.iter().flat_map(|route| &route.to).any(|to| may_name(to, destination))
    }

    /// Whether an outbox uses a destination. One that no route names counts as used, so that a relay rejects it or
    /// serves its branch.
    pub(crate) fn may_reach(&self, outbox: &str, destination: &str) -> bool {
        self.all.is_empty()
            || self.resolve(outbox).iter().any(|route| route.to.iter().any(|to| to == destination))
            || !self.is_named(destination)
    }

    /// The destinations that need a branch of an outbox.
    pub(crate) fn branches(&self, outbox: &str) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for route in self.resolve(outbox) {
            let is_list = route.is_list();
            names.extend(route.to.into_iter().filter(|to| is_list || self.with_branch.contains(to)));
        }
        names
    }
}

impl Route {
    pub(super) fn is_for(&self, outbox: &str) -> bool {
        self.outbox.as_ref().is_none_or(|pattern| Glob::new(pattern).matches(outbox))
    }

    /// Whether it has several destinations.
    pub(crate) fn is_list(&self) -> bool {
        self.to.iter().any(|to| *to != self.to[0])
    }

    fn convert(&self) -> posthaste::Route {
        let route =
            self.event_type.iter().fold(posthaste::Route::to_each(&self.to), posthaste::Route::event_type);
        let route = self.aggregate_type.iter().fold(route, posthaste::Route::aggregate_type);
        self.headers.iter().fold(route, |route, (name, pattern)| route.header(name, pattern))
    }
}

/// Whether `to` names a destination for some outbox.
fn may_name(to: &str, destination: &str) -> bool {
    !to.contains(['*', '?']) && Glob::new(to.replace(OUTBOX, "?*")).matches(destination)
}
