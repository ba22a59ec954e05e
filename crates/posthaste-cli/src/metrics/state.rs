//! Metrics that are read from the relay at each scrape.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use posthaste::{DestinationReport, DestinationState, Reach, RelayHandle, Snapshot};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::in_seconds;
use super::table::TableStats;
use crate::database::Extras;

/// The collector of relay and table metrics.
#[derive(Clone, Default)]
pub(crate) struct State(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    relay: Option<RelayHandle>,
    table: Option<Arc<TableStats>>,
    extras: Option<Arc<dyn Extras>>,
    ready: bool,
}

impl State {
    /// Attaches the relay once it is running.
    pub(crate) fn set_relay(
        &self,
        relay: RelayHandle,
        table: Arc<TableStats>,
        extras: Option<Arc<dyn Extras>>,
    ) {
        let mut inner = self.inner();
        inner.relay = Some(relay);
        inner.table = Some(table);
        inner.extras = extras;
    }

    /// Records the result of `/readyz`.
    pub(crate) fn set_ready(&self, ready: bool) {
        self.inner().ready = ready;
    }

    pub(crate) fn table(&self) -> Option<Arc<TableStats>> {
        self.inner().table.clone()
    }

    fn inner(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("State")
    }
}

impl Collector for State {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (relay, table, listening, ready) = {
            let inner = self.inner();
            let listening = inner.extras.as_ref().and_then(|extras| extras.is_listening());
            (inner.relay.clone(), inner.table.clone(), listening, inner.ready)
        };
        let mut families = Families(encoder);
        families.gauge("ready", "Whether /readyz reports ready", [([], Some(f64::from(u8::from(ready))))])?;
        let listening = [([], listening.map(|is_current| f64::from(u8::from(is_current))))];
        families.gauge("listening", "Whether producers can wake the relay; if not, it polls", listening)?;
        let version = [([("version", env!("CARGO_PKG_VERSION"))], Some(1.0))];
        families.gauge("build_info", "The version of this program", version)?;
        let snapshot = relay.as_ref().map(RelayHandle::snapshot);
        encode_relay(&mut families, snapshot.as_ref())?;
        encode_destinations(&mut families, snapshot.as_ref())?;
        encode_reports(&mut families, snapshot.as_ref())?;
        super::table::encode(&mut families, table.as_deref())
    }
}

fn encode_relay(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let mut gauge = |name, help, value: fn(&Snapshot) -> Option<f64>| {
        families.gauge(name, help, [([], snapshot.and_then(value))])
    };
    gauge("lanes_held", "Lanes that this relay holds", |snapshot| Some(snapshot.lanes_held as f64))?;
    gauge("lease_seconds", "Time until the lease expires, or 0 without a lease", |snapshot| {
        Some(snapshot.lease_left.unwrap_or_default().as_secs_f64())
    })?;
    gauge("last_turn_seconds", "Time since the last iteration of the relay's event loop", |snapshot| {
        in_seconds(snapshot.last_turn)
    })?;
    gauge("last_read_seconds", "Time since the last successful read", |snapshot| {
        in_seconds(snapshot.last_read)
    })?;
    gauge("last_settle_seconds", "Time since the last successful settle", |snapshot| {
        in_seconds(snapshot.last_settle)
    })?;
    gauge("queued", "Buffered records waiting to be published", |snapshot| Some(snapshot.queued as f64))?;
    gauge("unsettled", "Outcomes that are not yet persisted", |snapshot| Some(snapshot.unsettled as f64))?;
    gauge("refused_settles", "Messages whose row the database refuses to update, up to 10", |snapshot| {
        Some(snapshot.report.unsettled.len() as f64)
    })?;
    gauge("unrouted", "Messages seen by this relay that match no route", |snapshot| {
        Some(snapshot.unrouted as f64)
    })?;
    let lost = [([], snapshot.map(|snapshot| snapshot.lanes_lost))];
    families.counter("lanes_lost", "Lanes lost to other relays after the lease expired", lost)?;
    let expired = [([], snapshot.map(|snapshot| snapshot.leases_lapsed))];
    families.counter("lease_losses", "Times that the lease could not be renewed in time", expired)
}

fn encode_destinations(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|snapshot| snapshot.destinations.as_slice()).unwrap_or_default();
    let in_flight = all
        .iter()
        .map(|destination| ([("destination", &*destination.name)], Some(destination.in_flight as f64)));
    families.gauge("in_flight", "Records being published", in_flight)?;
    let last = all
        .iter()
        .map(|destination| ([("destination", &*destination.name)], in_seconds(destination.last_success)));
    families.gauge("last_publish_seconds", "Time since the destination last confirmed a message", last)?;
    let risks = all.iter().flat_map(|destination| {
        [("stale", destination.stale), ("abandoned", destination.abandoned)]
            .map(|(cause, count)| ([("destination", &*destination.name), ("cause", cause)], Some(count)))
    });
    families.counter(
        "duplicate_risk",
        "Messages that may be published twice because a lease expired or a publish was abandoned",
        risks,
    )?;
    let states = [
        DestinationState::Running,
        DestinationState::Unavailable { retry_in: std::time::Duration::ZERO },
        DestinationState::Throttled { retry_in: std::time::Duration::ZERO },
        DestinationState::Paused,
    ];
    let states = all.iter().flat_map(|destination| {
        states.map(|state| {
            let is_current = destination.state.as_str() == state.as_str();
            (
                [("destination", &*destination.name), ("state", state.as_str())],
                Some(f64::from(u8::from(is_current))),
            )
        })
    });
    families.gauge("destination_state", "1 for the destination's current state, 0 for the others", states)
}

/// Target names are not labels, because messages choose them.
fn encode_reports(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|snapshot| snapshot.report.destinations.as_slice()).unwrap_or_default();
    let mut gauge = |name, help, value: fn(&DestinationReport) -> f64| {
        families.gauge(
            name,
            help,
            all.iter().map(|destination| ([("destination", &*destination.name)], Some(value(destination)))),
        )
    };
    gauge(
        "destination_outage_seconds",
        "How long the destination has accepted nothing, or 0",
        |destination| destination.outage.as_ref().map_or(0.0, |outage| outage.duration.as_secs_f64()),
    )?;
    gauge("destination_failing_targets", "Targets of the destination that fail", |destination| {
        destination.failing_targets as f64
    })?;
    gauge("destination_concurrency_limit", "The current limit of concurrent publishes", |destination| {
        destination.concurrency as f64
    })?;
    gauge(
        "destination_standby",
        "Whether this relay leaves its lanes to any that can reach the destination",
        |destination| f64::from(u8::from(destination.reach == Reach::Unreachable)),
    )
}

/// Families that are written at every scrape.
pub(super) struct Families<'a>(DescriptorEncoder<'a>);

impl Families<'_> {
    /// A gauge; a sample without a value is left out.
    pub(super) fn gauge<'l, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'l str, &'l str); N], Option<f64>)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, value) in samples {
            match value {
                Some(value) if labels.is_empty() => family.encode_gauge(&value)?,
                Some(value) => family.encode_family(&labels)?.encode_gauge(&value)?,
                None => {}
            }
        }
        Ok(())
    }

    /// A counter.
    pub(super) fn counter<'l, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'l str, &'l str); N], Option<u64>)>,
    ) -> fmt::Result {
        use prometheus_client::encoding::NoLabelSet;
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in samples {
            match value {
                Some(value) if labels.is_empty() => {
                    family.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
                }
                Some(value) => {
                    family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
                }
                None => {}
            }
        }
        Ok(())
    }
}
