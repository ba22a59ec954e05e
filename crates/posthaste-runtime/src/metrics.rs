//! Prometheus metrics: counters of the relay's [`events`], gauges of its [`state`], and statistics of the [`table`].

mod encoder;
mod events;
mod merge;
mod messages;
mod register;
mod state;
mod table;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use posthaste::{Admin, Event, Observer, Relay};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use self::events::EventMetrics;
use self::merge::Exposition;
use self::state::{Running, State};
use self::table::TableStats;
use crate::health::{Readiness, Scope};

/// The content type of `/metrics`.
pub(crate) const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// The number of outboxes that get their own label. Further ones are combined as [`OTHER`].
const MAX_OUTBOX_LABELS: usize = 100;
const OTHER: &str = "other";
/// How many tables are counted at a time, so that a scrape leaves the connections to the relays.
const CONCURRENT_COUNTS: usize = 3;

/// The metrics of the relays of a process.
pub(crate) struct Metrics {
    scope: Scope,
    count_every: Duration,
    counting: Arc<Semaphore>,
    outboxes: Mutex<Outboxes>,
}

#[derive(Default)]
struct Outboxes {
    by_name: BTreeMap<String, Arc<Outbox>>,
    /// The counters of each label. They end with the last outbox that has it.
    events: BTreeMap<String, Weak<Events>>,
}

struct Outbox {
    registry: Registry,
    state: Arc<State>,
    events: Arc<Events>,
}

struct Events {
    registry: Registry,
    metrics: EventMetrics,
}

impl Metrics {
    pub(crate) fn new(scope: Scope, count_every: Duration) -> Self {
        let counting = Arc::new(Semaphore::new(CONCURRENT_COUNTS));
        Self { scope, count_every, counting, outboxes: Mutex::default() }
    }

    /// Registers every metric family for an outbox, with initial samples for `destinations`.
    pub(crate) fn add(&self, outbox: &str, destinations: &[String]) {
        let mut outboxes = self.outboxes();
        outboxes.events.retain(|_, events| events.strong_count() > 0);
        let labels = outboxes.events.keys().filter(|label| *label != OTHER).count();
        let label = if labels < MAX_OUTBOX_LABELS { outbox } else { OTHER };
        let registry = || {
            let labels = (self.scope == Scope::Many).then(|| ("outbox".into(), label.to_owned().into()));
            Registry::with_prefix_and_labels("posthaste", labels.into_iter())
        };
        let events = outboxes.events.get(label).and_then(Weak::upgrade).unwrap_or_else(|| {
            let mut registry = registry();
            Arc::new(Events { metrics: EventMetrics::new(destinations, &mut registry), registry })
        });
        outboxes.events.insert(label.to_owned(), Arc::downgrade(&events));
        let (mut registry, state) = (registry(), Arc::new(State::default()));
        registry.register_collector(Box::new(state.clone()));
        outboxes.by_name.insert(outbox.to_owned(), Arc::new(Outbox { registry, state, events }));
    }

    pub(crate) fn remove(&self, outbox: &str) {
        self.outboxes().by_name.remove(outbox);
    }

    /// Records the events of an outbox's relay.
    pub(crate) fn observer(&self, outbox: &str) -> Option<impl Observer + use<>> {
        Some(EventObserver(self.outboxes().by_name.get(outbox)?.events.clone()))
    }

    /// Adds the metrics of a relay and its table, once it is running.
    pub(crate) fn attach(&self, outbox: &str, relay: &Relay, admin: Arc<dyn Admin>) {
        if let Some(outbox) = self.outboxes().by_name.get(outbox) {
            let table =
                TableStats::new(admin, relay.defined_destinations(), self.count_every, self.counting.clone());
            outbox.state.set_running(Running { relay: relay.handle(), table });
        }
    }

    /// Encodes all metrics in the Prometheus text format.
    pub(crate) async fn scrape(&self, readiness: &Readiness) -> Result<String, std::fmt::Error> {
        let (outboxes, events): (_, Vec<_>) = {
            let outboxes = self.outboxes();
            (outboxes.by_name.clone(), outboxes.events.values().filter_map(Weak::upgrade).collect())
        };
        let running: Vec<_> = outboxes.values().filter_map(|outbox| outbox.state.running()).collect();
        join_all(running.iter().map(|running| running.table.refresh())).await;
        let mut exposition = Exposition::default();
        for events in &events {
            exposition.add(&events.registry)?;
        }
        for (name, outbox) in &outboxes {
            outbox.state.ready.store(readiness.is_ready_for(name), Ordering::Relaxed);
            exposition.add(&outbox.registry)?;
        }
        if outboxes.is_empty() {
            // A relay that cannot search for outboxes must raise the alert too.
            let mut process = Registry::with_prefix("posthaste");
            process.register(
                "ready",
                "Whether /readyz reports ready",
                ConstGauge::new(f64::from(readiness.is_ready())),
            );
            exposition.add(&process)?;
        }
        let version = std::iter::once(("version".into(), env!("CARGO_PKG_VERSION").into()));
        let mut build = Registry::with_prefix_and_labels("posthaste", version);
        build.register("build_info", "The version of this program", ConstGauge::new(1.0));
        exposition.add(&build)?;
        Ok(exposition.to_string())
    }

    fn outboxes(&self) -> MutexGuard<'_, Outboxes> {
        self.outboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct EventObserver(Arc<Events>);

impl Observer for EventObserver {
    fn event(&self, event: &Event<'_>) {
        self.0.metrics.record(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Health;

    #[tokio::test]
    async fn outbox_labels_are_limited_and_reused() {
        let (metrics, health) = (Metrics::new(Scope::Many, Duration::MAX), Health::new(Scope::Many));
        for number in 0..150 {
            metrics.add(&format!("tenant \"{number}\""), &[]);
        }
        metrics.remove("tenant \"7\"");
        metrics.add("new", &[]);
        let text = metrics.scrape(&health.readiness()).await.unwrap();
        for name in ["posthaste_ready", "posthaste_settled_total"] {
            let lines: Vec<_> = text.lines().filter(|line| line.starts_with(&format!("{name}{{"))).collect();
            assert_eq!(lines.len(), MAX_OUTBOX_LABELS + 1, "{text}");
            let has = |label| lines.iter().any(|line| line.contains(&format!("{{outbox=\"{label}\"}}")));
            assert!(
                has("other") && has("new") && has(r#"tenant \"8\""#) && !has(r#"tenant \"7\""#),
                "{text}"
            );
            assert_eq!(text.matches(&format!("# TYPE {name} ")).count(), 1, "{text}");
        }
    }
}
