//! Message metrics by destination and event type, with bounded cardinality.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::register::{
    ByDestination, Counters, DURATION_BUCKETS, END_TO_END_BUCKETS, Histograms, counters, histograms,
};

/// The number of event types per destination that get their own label. Later ones are counted as [`OTHER`], because
/// producers choose event types and must not be able to overload a monitoring system.
const MAX_EVENT_TYPES: usize = 100;
const OTHER: &str = "other";

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    destination: String,
    event_type: String,
}

/// Counters and histograms of publish outcomes.
pub(super) struct Messages {
    published: Counters<Labels>,
    failed: Counters<Labels>,
    retried: Counters<Labels>,
    dead: Counters<Labels>,
    publish_duration: Histograms,
    end_to_end: Histograms,
    /// Cached handles, so that counting does not clone or hash a label set.
    destinations: Mutex<HashMap<String, DestinationMetrics>>,
}

struct DestinationMetrics {
    publish_duration: Histogram,
    end_to_end: Histogram,
    by_event_type: HashMap<String, EventTypeCounters>,
}

#[derive(Clone)]
struct EventTypeCounters {
    published: Counter,
    failed: Counter,
    retried: Counter,
    dead: Counter,
}

impl Messages {
    pub(super) fn new(destinations: &[String], registry: &mut Registry) -> Self {
        let by = "by destination and event type";
        let messages = Self {
            published: counters(
                registry,
                "published",
                &format!("Messages confirmed by the destination, {by}"),
            ),
            failed: counters(
                registry,
                "failed",
                &format!("Failed attempts, excluding destination outages, {by}"),
            ),
            retried: counters(registry, "retried", &format!("Retries scheduled, {by}")),
            dead: counters(registry, "dead", &format!("Messages dead-lettered, {by}")),
            publish_duration: histograms(
                registry,
                "publish_duration",
                "Time from the start of a publish to its confirmation",
                || Histogram::new(DURATION_BUCKETS),
            ),
            end_to_end: histograms(
                registry,
                "end_to_end_duration",
                "Time from enqueue (database clock) to confirmation (relay clock)",
                || Histogram::new(END_TO_END_BUCKETS),
            ),
            destinations: Mutex::default(),
        };
        for destination in destinations {
            messages.with_destination(destination, |_| {});
        }
        messages
    }

    pub(super) fn published(
        &self,
        destination: &str,
        event_type: &str,
        elapsed: Duration,
        end_to_end: Duration,
    ) {
        self.with_destination(destination, |metrics| {
            metrics.publish_duration.observe(elapsed.as_secs_f64());
            metrics.end_to_end.observe(end_to_end.as_secs_f64());
        });
        self.count(destination, event_type, |metrics| metrics.published.inc());
    }

    pub(super) fn retried(&self, destination: &str, event_type: &str) {
        self.count(destination, event_type, |metrics| {
            metrics.failed.inc();
            metrics.retried.inc()
        });
    }

    pub(super) fn dead_lettered(&self, destination: &str, event_type: &str) {
        self.count(destination, event_type, |metrics| {
            metrics.failed.inc();
            metrics.dead.inc()
        });
    }

    fn with_destination<T>(&self, destination: &str, update: impl FnOnce(&mut DestinationMetrics) -> T) -> T {
        let mut destinations = self.destinations.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(metrics) = destinations.get_mut(destination) {
            return update(metrics);
        }
        let labels = ByDestination { destination: destination.to_owned() };
        let metrics = DestinationMetrics {
            publish_duration: self.publish_duration.get_or_create(&labels).clone(),
            end_to_end: self.end_to_end.get_or_create(&labels).clone(),
            by_event_type: HashMap::new(),
        };
        update(destinations.entry(labels.destination).or_insert(metrics))
    }

    fn count(&self, destination: &str, event_type: &str, update: impl FnOnce(&EventTypeCounters) -> u64) {
        self.with_destination(destination, |metrics| {
            if let Some(metrics) = metrics.by_event_type.get(event_type) {
                update(metrics);
                return;
            }
            let is_full = metrics.by_event_type.len() >= MAX_EVENT_TYPES;
            let name = if is_full { OTHER } else { event_type };
            let known = metrics.by_event_type.entry(name.to_owned());
            update(known.or_insert_with(|| self.event_type_counters(destination, name)));
        });
    }

    fn event_type_counters(&self, destination: &str, event_type: &str) -> EventTypeCounters {
        let labels = Labels { destination: destination.to_owned(), event_type: event_type.to_owned() };
        EventTypeCounters {
            published: self.published.get_or_create(&labels).clone(),
            failed: self.failed.get_or_create(&labels).clone(),
            retried: self.retried.get_or_create(&labels).clone(),
            dead: self.dead.get_or_create(&labels).clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text::encode;

    use super::*;

    #[test]
    fn event_type_labels_are_limited() {
        let mut registry = Registry::default();
        let messages = Messages::new(&["a".to_owned()], &mut registry);
        for number in 0..1_000 {
            messages.retried("a", &format!("type {number}"));
        }
        messages.dead_lettered("a", "type 7");
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert_eq!(
            text.lines().filter(|line| line.starts_with("failed_total{")).count(),
            MAX_EVENT_TYPES + 1
        );
        assert!(text.contains("failed_total{destination=\"a\",event_type=\"other\"} 900\n"), "{text}");
        assert!(text.contains("failed_total{destination=\"a\",event_type=\"type 7\"} 2\n"), "{text}");
        assert!(text.contains("dead_total{destination=\"a\",event_type=\"type 7\"} 1\n"), "{text}");
    }
}
