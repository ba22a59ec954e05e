//! Metrics that are read from the relay at each scrape.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use posthaste::{DestinationReport, DestinationState, RelayHandle, Snapshot};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encoder::Encoder;
use super::table::TableStats;

/// The collector of relay and table metrics.
#[derive(Default)]
pub(super) struct State {
    running: Mutex<Option<Arc<Running>>>,
    pub(super) ready: AtomicBool,
}

/// The sources of metrics that exist once the relay is running.
pub(super) struct Running {
    pub(super) relay: RelayHandle,
    pub(super) table: Arc<TableStats>,
}

impl State {
    pub(super) fn running(&self) -> Option<Arc<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_running(&self, running: Running) {
        *self.running.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(running));
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("State")
    }
}

impl Collector for State {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (running, ready) = (self.running(), self.ready.load(Ordering::Relaxed));
        let running = running.as_deref();
        let listening = running.and_then(|running| running.relay.receives_notifications()).map(f64::from);
        let mut encoder = Encoder(encoder);
        encoder.gauge("ready", "Whether /readyz reports ready", Some(ready.into()))?;
        encoder.gauge("listening", "Whether producers can wake the relay; if not, it polls", listening)?;
        let snapshot = running.map(|running| running.relay.snapshot());
        encode_relay(&mut encoder, snapshot.as_ref())?;
        encode_destinations(&mut encoder, snapshot.as_ref())?;
        encode_reports(&mut encoder, snapshot.as_ref())?;
        super::table::encode(&mut encoder, running.map(|running| &*running.table))
    }
}

fn encode_relay(encoder: &mut Encoder<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let mut gauge =
        |name, help, value: fn(&Snapshot) -> Option<f64>| encoder.gauge(name, help, snapshot.and_then(value));
    gauge("lanes_held", "Lanes that this relay holds", |it| Some(it.lanes_held as f64))?;
    gauge("lease_seconds", "Time until the lease expires, or 0 without a lease", |it| {
        Some(it.lease_left.unwrap_or_default().as_secs_f64())
    })?;
    gauge("last_turn_seconds", "Time since the last iteration of the relay's event loop", |it| {
        Some(it.last_turn?.as_secs_f64())
    })?;
    gauge("last_read_seconds", "Time since the last successful read", |it| {
        Some(it.last_read?.as_secs_f64())
    })?;
    gauge("last_settle_seconds", "Time since the last successful settle", |it| {
        Some(it.last_settle?.as_secs_f64())
    })?;
    gauge("queued", "Buffered records waiting to be published", |it| Some(it.queued as f64))?;
    gauge("unsettled", "Outcomes that are not yet persisted", |it| Some(it.unsettled as f64))?;
    gauge("refused_settles", "Messages whose row the database refuses to update, up to 10", |it| {
        Some(it.report.unsettled.len() as f64)
    })?;
    gauge("unrouted", "Messages seen by this relay that match no route", |it| Some(it.unrouted as f64))?;
    let stranded = snapshot.iter().flat_map(|it| &it.stranded);
    encoder.gauges(
        "stranded_messages",
        "Pending messages in the branch of a destination that no relay serves",
        &mut stranded.map(|(name, count)| (vec![("destination", name.as_str())], *count as f64)),
    )?;
    let lost = snapshot.map(|it| it.lanes_lost);
    encoder.counter("lanes_lost", "Lanes lost to other relays after the lease expired", lost)?;
    let expired = snapshot.map(|it| it.leases_lapsed);
    encoder.counter("lease_losses", "Times that the lease could not be renewed in time", expired)
}

fn encode_destinations(encoder: &mut Encoder<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|snapshot| snapshot.destinations.as_slice()).unwrap_or_default();
    let mut in_flight = all.iter().map(|it| (vec![("destination", &*it.name)], it.in_flight as f64));
    encoder.gauges("in_flight", "Records being published", &mut in_flight)?;
    let mut last =
        all.iter().filter_map(|it| Some((vec![("destination", &*it.name)], it.last_success?.as_secs_f64())));
    encoder.gauges(
        "last_publish_seconds",
        "Time since the destination last confirmed a message",
        &mut last,
    )?;
    let mut risks = all.iter().flat_map(|it| {
        [("stale", it.stale), ("abandoned", it.abandoned)]
            .map(|(cause, count)| (vec![("destination", &*it.name), ("cause", cause)], count))
    });
    encoder.counters(
        "duplicate_risk",
        "Messages that may be published twice because a lease expired or a publish was abandoned",
        &mut risks,
    )?;
    let states = [
        DestinationState::Running,
        DestinationState::Unavailable { retry_in: Duration::ZERO },
        DestinationState::Throttled { retry_in: Duration::ZERO },
        DestinationState::Paused,
    ];
    let mut states = all.iter().flat_map(|it| {
        states.map(|state| {
            let is_current = it.state.as_str() == state.as_str();
            (vec![("destination", &*it.name), ("state", state.as_str())], f64::from(is_current))
        })
    });
    encoder.gauges(
        "destination_state",
        "1 for the destination's current state, 0 for the others",
        &mut states,
    )
}

/// Target names are not labels, because messages choose them.
fn encode_reports(encoder: &mut Encoder<'_>, snapshot: Option<&Snapshot>) -> fmt::Result {
    let all = snapshot.map(|snapshot| snapshot.report.destinations.as_slice()).unwrap_or_default();
    let mut gauge = |name, help, value: fn(&DestinationReport) -> f64| {
        encoder.gauges(name, help, &mut all.iter().map(|it| (vec![("destination", &*it.name)], value(it))))
    };
    gauge("destination_outage_seconds", "How long the destination has accepted nothing, or 0", |it| {
        it.outage.as_ref().map_or(0.0, |outage| outage.duration.as_secs_f64())
    })?;
    gauge("destination_failing_targets", "Targets of the destination that fail", |it| {
        it.failing_targets as f64
    })?;
    gauge("destination_concurrency_limit", "The current limit of concurrent publishes", |it| {
        it.concurrency as f64
    })?;
    gauge(
        "destination_standby",
        "Whether this relay leaves its lanes to any that can reach the destination",
        |it| f64::from(it.is_standby),
    )
}
