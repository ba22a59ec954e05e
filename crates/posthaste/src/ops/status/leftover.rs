//! Finds the relays without routes that run beside relays with fan-out.

use crate::admin::{RelayInfo, Stats};
use crate::fan_out::{COPIER, Table, is_mover};
use crate::health::{DEFAULT_DESTINATION, StoredReport};
use crate::internal::waiting::is_waiting;

/// The names of those relays. `reports` are those of all tables.
pub(crate) fn find(tables: &[(Table, Stats)], reports: &[StoredReport]) -> Vec<String> {
    let Some(((_, outbox), branches)) = tables.split_first() else { return Vec::new() };
    if !outbox.relays.iter().any(|relay| serves(relay, COPIER) && !is_mover(relay)) {
        return Vec::new();
    }

    let takes_everything =
        |relay: &RelayInfo| serves(relay, DEFAULT_DESTINATION) || (serves(relay, COPIER) && is_mover(relay));
    let mut found: Vec<_> =
        outbox.relays.iter().filter(|relay| is_waiting(relay) || takes_everything(relay)).collect();

    // Such a relay leaves the outbox to the others, and publishes only its branch. So does a relay with routes while it
    // starts or stops.
    let has_routes = |relay: &RelayInfo| {
        outbox.relays.iter().any(|other| other.id == relay.id)
            || reports.iter().any(|stored| stored.relay == relay.id && stored.report.has_routes)
    };
    for (table, stats) in branches {
        let destination = table.destination().unwrap_or_default();
        found.extend(stats.relays.iter().filter(|relay| serves(relay, destination) && !has_routes(relay)));
    }
    found.into_iter().map(display_name).collect()
}

pub(crate) fn display_name(relay: &RelayInfo) -> String {
    if relay.name.is_empty() { relay.id.clone() } else { relay.name.clone() }
}

fn serves(relay: &RelayInfo, destination: &str) -> bool {
    relay.lease_left.is_some() && relay.destinations.iter().any(|name| name == destination)
}
