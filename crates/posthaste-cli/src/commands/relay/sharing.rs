//! Warns when a relay that publishes to a *sink*, `stdout` or `null`, takes messages away from a real destination.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use posthaste::fan_out::COPIER;
use posthaste::{Admin, Error, RelayInfo, StoredReport};
use posthaste_runtime::internal::{Opened, default_idle_poll};
use tokio::time::sleep;
use tracing::Instrument;

use super::destination::{Plan, Sinks};
use crate::config::Configuration;
use crate::confirm::ask;
use crate::failure::{Failure, warn};
use crate::outboxes::batch::{self, Missing};
use crate::outboxes::{Outbox, Outboxes};
use crate::output::name_list;

/// A running relay looks for new relays after this many idle polls.
const CHECK_POLLS: u32 = 6;
/// A warning lists at most this many relays.
const MAX_LISTED: usize = 3;

/// The other relays of one outbox.
struct Peers {
    admin: Arc<dyn Admin>,
    sinks: Sinks,
    /// The ids of the relays that a warning has named.
    reported: BTreeSet<String>,
}

impl Peers {
    fn new(admin: Arc<dyn Admin>, sinks: Sinks) -> Self {
        Self { admin, sinks, reported: BTreeSet::new() }
    }

    /// Returns a warning about the relays with a real destination that have not been reported yet. `own_name` is given
    /// once this relay is running.
    async fn check(&mut self, own_name: Option<&str>) -> Result<Option<String>, Error> {
        // Avoid the query for statistics if no other relay is running.
        if let Some(support) = self.admin.branching() {
            let relays = support.store().relays().await?;
            if live_peers(relays, own_name, &[]).is_empty() {
                return Ok(None);
            }
        }
        let relays = self.admin.stats(Some(0)).await?.relays;
        let reports = self.admin.relay_reports().await?;
        let mut peers = live_peers(relays, own_name, &reports);
        // A relay without a report may have stopped between the two queries, so check that it is still running.
        let lacks_report = |peer: &RelayInfo| reports.iter().all(|stored| stored.relay != peer.id);
        if peers.iter().any(lacks_report) {
            let stats = self.admin.stats(Some(0)).await?;
            let remaining = live_peers(stats.relays, None, &[]);
            peers.retain(|peer| remaining.iter().any(|relay| relay.id == peer.id));
        }

        let mut names = Vec::new();
        let mut is_certain = false;
        for peer in peers {
            let exposed =
                peer.destinations.iter().filter(|name| *name != COPIER && !self.sinks.real.contains(name));
            let verdicts: Vec<_> = exposed.map(|name| is_sink(&reports, &peer, name)).collect();
            let may_be_real = verdicts.iter().any(|verdict| *verdict != Some(true));
            if may_be_real && self.reported.insert(peer.id.clone()) {
                is_certain |= verdicts.contains(&Some(false));
                names.push(if peer.name.is_empty() { peer.id } else { peer.name });
            }
        }
        Ok((!names.is_empty()).then(|| self.warning(&names, is_certain)))
    }

    fn warning(&self, names: &[String], is_certain: bool) -> String {
        let kind = self.sinks.kind;
        let verb = if is_certain { "has" } else { "may have" };
        format!(
            "this relay publishes to {kind}, and shares the outbox with a relay that {verb} a real destination ({}); \
             the messages that it takes never arrive there; to watch messages without taking them, use `posthaste tail`",
            name_list(names, MAX_LISTED)
        )
    }

    /// Logs the warning, if there is one. Database errors are ignored, because the relay reports them itself.
    async fn log(&mut self, own_name: Option<&str>) {
        if let Ok(Some(warning)) = self.check(own_name).await {
            tracing::warn!("{warning}");
        }
    }
}

/// The relays with a valid lease. If this relay has no report yet, it is removed by name. Otherwise it can stay in the
/// list, because its report shows that it publishes to a sink.
fn live_peers(
    mut relays: Vec<RelayInfo>,
    own_name: Option<&str>,
    reports: &[StoredReport],
) -> Vec<RelayInfo> {
    relays.retain(|relay| relay.lease_left.is_some());
    let may_be_own = |relay: &RelayInfo| {
        Some(&*relay.name) == own_name && reports.iter().all(|stored| stored.relay != relay.id)
    };
    if let Some(index) = relays.iter().position(may_be_own) {
        relays.remove(index);
    }
    relays
}

/// Whether a relay reports a destination as a sink. Returns `None` if its report does not say, as with an older relay.
fn is_sink(reports: &[StoredReport], relay: &RelayInfo, destination: &str) -> Option<bool> {
    let mut own = reports.iter().filter(|stored| stored.relay == relay.id);
    own.find_map(|stored| stored.report.destination(destination)?.is_sink)
}

/// Asks for confirmation if a sink would take messages from a relay with a real destination. Fails if the user
/// declines.
pub(super) async fn confirm(outboxes: &Outboxes, plan: &Plan, config: &Configuration) -> Result<(), Failure> {
    if !plan.has_sink() {
        return Ok(());
    }
    let is_shared = async |outbox: &Outbox| {
        let Some(sinks) = plan.sinks(&outbox.name) else { return Ok(false) };
        let database = outbox.target.open().await?;
        let warning = Peers::new(database.admin, sinks).check(None).await?;
        Ok(warning.inspect(|text| warn(text)).is_some())
    };
    // The relay reports an outbox that cannot be opened, or waits for it.
    let Ok(batch) = batch::run(outboxes, config, Missing::Report, is_shared).await else { return Ok(()) };

    let must_ask = batch.into_results().iter().any(|(_, is_shared)| *is_shared);
    if must_ask && !ask("Take messages anyway?") {
        return Err(Failure::failed("cancelled; no message was published")
            .hint("watch messages with `posthaste tail`, or pass --yes to skip the question"));
    }
    Ok(())
}

/// Warns about relays with a real destination, now and whenever one joins, until the outbox is closed. The interval
/// between checks grows with the number of `outboxes`.
pub(super) async fn watch(mut opened: Opened, sinks: Sinks, own_name: String, outboxes: usize) -> Opened {
    let mut peers = Peers::new(opened.admin.clone(), sinks);
    peers.log(None).await;

    let interval = default_idle_poll(outboxes) * CHECK_POLLS;
    let watching = async move {
        loop {
            sleep(interval).await;
            peers.log(Some(&own_name)).await;
        }
    };
    let task = tokio::spawn(watching.in_current_span());
    opened.close = opened.close.map(move |()| task.abort()).boxed();
    opened
}
