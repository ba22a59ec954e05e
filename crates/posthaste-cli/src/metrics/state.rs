//! How the relay does at the moment of a scrape.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use posthaste::{DestinationReport, DestinationState, Reach, RelayHandle, Snapshot};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::in_seconds;
use super::table::TableFigures;
use crate::database::Extras;

/// What is asked at every scrape.
#[derive(Clone, Default)]
pub(crate) struct State(Arc<Mutex<Parts>>);

#[derive(Default)]
struct Parts {
    relay: Option<RelayHandle>,
    table: Option<Arc<TableFigures>>,
    extras: Option<Box<dyn Extras>>,
    ready: bool,
}

impl State {
    /// From now on there is a relay.
    pub(crate) fn set_relay(
        &self,
        relay: RelayHandle,
        table: Arc<TableFigures>,
        extras: Option<Box<dyn Extras>>,
    ) {
        let mut parts = self.parts();
        parts.relay = Some(relay);
        parts.table = Some(table);
        parts.extras = extras;
    }

    /// What `/readyz` says.
    pub(crate) fn set_ready(&self, ready: bool) {
        self.parts().ready = ready;
    }

    pub(crate) fn table(&self) -> Option<Arc<TableFigures>> {
        self.parts().table.clone()
    }

    fn parts(&self) -> std::sync::MutexGuard<'_, Parts> {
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
            let parts = self.parts();
            let listening = parts.extras.as_ref().and_then(|extras| extras.is_listening());
            (parts.relay.clone(), parts.table.clone(), listening, parts.ready)
        };
        let mut families = Families(encoder);
        families.gauge("ready", "Whether /readyz reports ready", [([], Some(f64::from(u8::from(ready))))])?;
        let listening = [([], listening.map(|is| f64::from(u8::from(is))))];
        families.gauge("listening", "Whether producers can wake the relay; if not, it polls", listening)?;
        let version = [([("version", env!("CARGO_PKG_VERSION"))], Some(1.0))];
        families.gauge("build_info", "The version of this program", version)?;
        let snapshot = relay.as_ref().map(RelayHandle::snapshot);
        of_relay(&mut families, snapshot.as_ref())?;
        of_destinations(&mut families, snapshot.as_ref())?;
        of_reports(&mut families, snapshot.as_ref())?;
        super::table::encode(&mut families, table.as_deref())
    }
}

fn of_relay(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let mut gauge = |name, help, value: fn(&Snapshot) -> Option<f64>| {
        families.gauge(name, help, [([], snapshot.and_then(value))])
    };
    gauge("lanes_held", "Lanes that this relay holds", |now| Some(now.lanes_held as f64))?;
    gauge("lease_seconds", "Time until the lease expires, or 0 without a lease", |now| {
        Some(now.lease_left.unwrap_or_default().as_secs_f64())
    })?;
    gauge("last_turn_seconds", "Time since the last iteration of the relay's event loop", |now| {
        in_seconds(now.last_turn)
    })?;
    gauge("last_read_seconds", "Time since the last successful read", |now| in_seconds(now.last_read))?;
    gauge("last_settle_seconds", "Time since the last successful settle", |now| in_seconds(now.last_settle))?;
    gauge("queued", "Buffered records waiting to be published", |now| Some(now.queued as f64))?;
    gauge("unsettled", "Outcomes that are not yet persisted", |now| Some(now.unsettled as f64))?;
    gauge("refused_settles", "Messages whose row the database refuses to update, up to 10", |now| {
        Some(now.report.unsettled.len() as f64)
    })?;
    gauge("unrouted", "Messages seen by this relay that match no route", |now| Some(now.unrouted as f64))?;
    let lost = [([], snapshot.map(|now| now.lanes_lost))];
    families.counter("lanes_lost", "Lanes lost to other relays after the lease expired", lost)?;
    let lapsed = [([], snapshot.map(|now| now.leases_lapsed))];
    families.counter("lease_losses", "Times that the lease could not be renewed in time", lapsed)
}

fn of_destinations(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|now| now.destinations.as_slice()).unwrap_or_default();
    let in_flight = all.iter().map(|of| ([("destination", &*of.name)], Some(of.in_flight as f64)));
    families.gauge("in_flight", "Records being published", in_flight)?;
    let last = all.iter().map(|of| ([("destination", &*of.name)], in_seconds(of.last_success)));
    families.gauge("last_publish_seconds", "Time since the destination last confirmed a message", last)?;
    let risks = all.iter().flat_map(|of| {
        [("stale", of.stale), ("abandoned", of.abandoned)]
            .map(|(cause, count)| ([("destination", &*of.name), ("cause", cause)], Some(count)))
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
    let states = all.iter().flat_map(|of| {
        states.map(|state| {
            let is = of.state.as_str() == state.as_str();
            ([("destination", &*of.name), ("state", state.as_str())], Some(f64::from(u8::from(is))))
        })
    });
    families.gauge("destination_state", "1 for the destination's current state, 0 for the others", states)
}

/// Target names are not labels, because messages choose them.
fn of_reports(families: &mut Families<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|now| now.report.destinations.as_slice()).unwrap_or_default();
    let mut gauge = |name, help, value: fn(&DestinationReport) -> f64| {
        families.gauge(name, help, all.iter().map(|of| ([("destination", &*of.name)], Some(value(of)))))
    };
    gauge("destination_outage_seconds", "How long the destination has accepted nothing, or 0", |of| {
        of.outage.as_ref().map_or(0.0, |outage| outage.duration.as_secs_f64())
    })?;
    gauge("destination_failing_targets", "Targets of the destination that fail", |of| {
        of.failing_targets as f64
    })?;
    gauge("destination_concurrency_limit", "The current limit of concurrent publishes", |of| {
        of.concurrency as f64
    })?;
    gauge(
        "destination_standby",
        "Whether this relay leaves its lanes to any that can reach the destination",
        |of| f64::from(u8::from(of.reach == Reach::Unreachable)),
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
