//! Finds the live relays that route the same message differently.

use std::collections::BTreeMap;

use super::leftover::display_name;
use crate::route_summary::RouteSummary;
use crate::{Finding, Stats, StoredReport};

/// The warning, if there is a mismatch. `leftover` names the relays that have a warning of their own.
pub(super) fn find(stats: &Stats, reports: &[StoredReport], leftover: &[String]) -> Option<Finding> {
    let mut groups = BTreeMap::<&RouteSummary, Vec<String>>::new();
    for relay in stats.relays.iter().filter(|relay| relay.lease_left.is_some()) {
        let stored = reports.iter().find(|stored| stored.relay == relay.id);
        if let Some(routing) = stored.and_then(|stored| stored.report.routing.as_ref()) {
            groups.entry(routing).or_default().push(display_name(relay));
        }
    }

    // A publisher without a name may be the only destination of the other relays.
    if !leftover.is_empty() || groups.keys().all(|routing| routing.destinations.len() <= 1) {
        groups.retain(|routing, _| !routing.destinations.is_empty());
    }
    if groups.len() < 2 {
        return None;
    }

    let groups: Vec<_> = groups.into_iter().map(describe).collect();
    let message = format!(
        "the relays have different routes, so a destination can miss messages: {}",
        groups.join(" versus ")
    );
    Some(Finding::warning("routes", message, "restart them with the same routes"))
}

fn describe((routing, mut relays): (&RouteSummary, Vec<String>)) -> String {
    relays.sort_unstable();
    let destinations: Vec<_> = routing.destinations.iter().map(String::as_str).collect();
    if destinations.is_empty() {
        format!("{} (without routes)", relays.join(", "))
    } else {
        format!("{} (to {})", relays.join(", "), destinations.join(", "))
    }
}
