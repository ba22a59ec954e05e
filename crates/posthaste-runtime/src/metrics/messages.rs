//! Message metrics by destination and event type, with bounded cardinality.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::internal::escape::printable;
use prometheus_client::metrics::histogram::Histogram;

use super::scrape::Samples;

/// In seconds, from a fast local broker to one that is close to timing out.
pub(super) const DURATION_BUCKETS: [f64; 15] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
/// In seconds. The range is wider because it includes the time in the backlog.
const END_TO_END_BUCKETS: [f64; 15] =
    [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0];

/// The number of event types per destination that get their own label. Later ones are counted as [`OTHER`], because
/// producers choose event types and must not be able to overload a monitoring system.
const MAX_EVENT_TYPES: usize = 100;
const OTHER: &str = "other";

/// Counters and histograms of publish outcomes.
pub(super) struct Messages {
    /// The keys are [printable], so that destinations with the same label share their histograms.
    destinations: Mutex<HashMap<String, DestinationMetrics>>,
}

#[derive(Clone)]
struct DestinationMetrics {
    publish_duration: Histogram,
    end_to_end: Histogram,
    by_event_type: HashMap<String, Outcomes>,
}

#[derive(Clone, Default)]
struct Outcomes {
    published: u64,
    retried: u64,
    dead: u64,
}

impl Messages {
    pub(super) fn new(destinations: &[String]) -> Self {
        let destinations = destinations.iter().map(|name| (printable(name), DestinationMetrics::new()));
        Self { destinations: Mutex::new(destinations.collect()) }
    }

    pub(super) fn published(
        &self,
        destination: &str,
        event_type: &str,
        elapsed: Duration,
        end_to_end: Duration,
    ) {
        self.update(destination, |metrics| {
            metrics.publish_duration.observe(elapsed.as_secs_f64());
            metrics.end_to_end.observe(end_to_end.as_secs_f64());
            metrics.count(event_type, |outcomes| outcomes.published += 1);
        });
    }

    pub(super) fn retried(&self, destination: &str, event_type: &str) {
        self.update(destination, |metrics| metrics.count(event_type, |outcomes| outcomes.retried += 1));
    }

    pub(super) fn dead_lettered(&self, destination: &str, event_type: &str) {
        self.update(destination, |metrics| metrics.count(event_type, |outcomes| outcomes.dead += 1));
    }

    pub(super) fn collect(&self, samples: &mut Samples<'_>) {
        // The scrape works on a copy, so that the relay does not wait for it.
        let destinations = self.destinations().clone();

        let mut rows = Vec::new();
        for (destination, metrics) in &destinations {
            for (event_type, outcomes) in &metrics.by_event_type {
                let labels = vec![("destination", destination.as_str()), ("event_type", event_type.as_str())];
                rows.push((labels, outcomes));
            }
        }
        let mut counter = |name, help, count: fn(&Outcomes) -> u64| {
            samples.counters(
                name,
                help,
                rows.iter().map(|(labels, outcomes)| (labels.clone(), count(outcomes))),
            );
        };
        counter("published", "Messages confirmed by the destination, by destination and event type.", |it| {
            it.published
        });
        counter("failed", "Failures that were stored in a message, by destination and event type.", |it| {
            it.retried + it.dead
        });
        counter("retried", "Retries scheduled, by destination and event type.", |it| it.retried);
        counter("dead", "Messages dead-lettered, by destination and event type.", |it| it.dead);

        samples.histograms(
            "publish_duration_seconds",
            "Time from the start of a publish to its confirmation. Each message of a batch counts.",
            destinations
                .iter()
                .map(|(name, it)| (vec![("destination", name.as_str())], &it.publish_duration)),
        );
        samples.histograms(
            "end_to_end_duration_seconds",
            "Time from enqueue (database clock) to confirmation (relay clock).",
            destinations.iter().map(|(name, it)| (vec![("destination", name.as_str())], &it.end_to_end)),
        );
    }

    fn update(&self, destination: &str, update: impl FnOnce(&mut DestinationMetrics)) {
        let mut destinations = self.destinations();
        // This runs for every message, so the usual case does not allocate a key.
        match destinations.get_mut(destination) {
            Some(metrics) => update(metrics),
            None => {
                update(destinations.entry(printable(destination)).or_insert_with(DestinationMetrics::new));
            }
        }
    }

    fn destinations(&self) -> MutexGuard<'_, HashMap<String, DestinationMetrics>> {
        self.destinations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DestinationMetrics {
    fn new() -> Self {
        Self {
            publish_duration: Histogram::new(DURATION_BUCKETS),
            end_to_end: Histogram::new(END_TO_END_BUCKETS),
            by_event_type: HashMap::new(),
        }
    }

    fn count(&mut self, event_type: &str, update: impl FnOnce(&mut Outcomes)) {
        if let Some(outcomes) = self.by_event_type.get_mut(event_type) {
            update(outcomes);
            return;
        }
        let is_full = self.by_event_type.len() >= MAX_EVENT_TYPES;
        let label = if is_full { OTHER } else { event_type };
        update(self.by_event_type.entry(label.to_owned()).or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::scrape::Scrape;

    #[test]
    fn event_type_labels_are_limited() {
        let messages = Messages::new(&["a".to_owned()]);
        for number in 0..1_000 {
            messages.retried("a", &format!("type {number}"));
        }
        messages.dead_lettered("a", "type 7");

        let mut scrape = Scrape::default();
        messages.collect(&mut scrape.samples(None));
        let text = scrape.render().unwrap();
        assert_eq!(
            text.lines().filter(|line| line.starts_with("posthaste_failed_total{")).count(),
            MAX_EVENT_TYPES + 1
        );
        assert!(text.contains("failed_total{destination=\"a\",event_type=\"other\"} 900\n"), "{text}");
        assert!(text.contains("failed_total{destination=\"a\",event_type=\"type 7\"} 2\n"), "{text}");
        assert!(text.contains("dead_total{destination=\"a\",event_type=\"type 7\"} 1\n"), "{text}");
    }
}
