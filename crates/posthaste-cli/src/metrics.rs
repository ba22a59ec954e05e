//! Prometheus metrics: counters of the relay's [`events`], gauges of its [`state`], and statistics of the [`table`].

mod encoder;
mod events;
mod messages;
mod register;
mod state;
mod table;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use posthaste::{Event, Observer};
use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;

use self::events::EventMetrics;
pub(crate) use self::state::Running;
use self::state::State;
pub(crate) use self::table::TableStats;

/// The content type of `/metrics`.
pub(crate) const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// The metrics of one relay.
pub(crate) struct Metrics {
    registry: Registry,
    events: EventMetrics,
    state: Arc<State>,
}

impl Metrics {
    /// Registers every metric family, with initial samples for `destinations`.
    pub(crate) fn new(destinations: &[String]) -> Self {
        let state = Arc::new(State::default());
        let mut registry = Registry::with_prefix("posthaste");
        let events = EventMetrics::new(destinations, &mut registry);
        registry.register_collector(Box::new(state.clone()));
        Self { registry, events, state }
    }

    /// Adds the metrics of the relay and its table, once it is running.
    pub(crate) fn attach(&self, running: Running) {
        self.state.running.get_or_init(|| running);
    }

    /// Encodes all metrics in the Prometheus text format. `ready` is the result of `/readyz`.
    pub(crate) async fn scrape(&self, ready: bool) -> Result<String, std::fmt::Error> {
        self.state.ready.store(ready, Ordering::Relaxed);
        if let Some(running) = self.state.running.get() {
            running.table.refresh().await;
        }
        let mut text = String::with_capacity(16 * 1024);
        prometheus_text::encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

/// Records a relay's events in the metrics.
pub(crate) struct MetricsObserver(pub(crate) Arc<Metrics>);

impl Observer for MetricsObserver {
    fn event(&self, event: &Event<'_>) {
        self.0.events.record(event);
    }
}
