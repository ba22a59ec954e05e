//! Counters and histograms of the relay's events.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use posthaste::{Clock, Event, SystemClock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;

use super::messages::{DURATION_BUCKETS, Messages};
use super::scrape::Samples;

/// The metrics that the relay's events update.
pub(super) struct EventMetrics {
    messages: Messages,
    pauses: CountsByLabel,
    read_records: Counter,
    read_duration: Histogram,
    settled: Counter,
    stale_settles: Counter,
    gone_settles: Counter,
    settle_duration: Histogram,
    lanes_taken: Counter,
    lanes_taken_expired: Counter,
    store_failures: CountsByLabel,
    task_restarts: CountsByLabel,
    upkeep_runs: CountsByLabel,
    upkeep_deleted: CountsByLabel,
}

impl EventMetrics {
    pub(super) fn new(destinations: &[String]) -> Self {
        let operations = ["lease", "read", "settle", "upkeep", "leave", "begin attempt", "set idle"];
        Self {
            messages: Messages::new(destinations),
            pauses: CountsByLabel::new("destination", destinations),
            read_records: Counter::default(),
            read_duration: Histogram::new(DURATION_BUCKETS),
            settled: Counter::default(),
            stale_settles: Counter::default(),
            gone_settles: Counter::default(),
            settle_duration: Histogram::new(DURATION_BUCKETS),
            lanes_taken: Counter::default(),
            lanes_taken_expired: Counter::default(),
            store_failures: CountsByLabel::new("operation", &operations),
            task_restarts: CountsByLabel::new("task", &["loop", "lease", "upkeep"]),
            upkeep_runs: CountsByLabel::new("turn", &["ours", "other"]),
            upkeep_deleted: CountsByLabel::new("rows", &["processed", "keys", "inbox"]),
        }
    }

    pub(super) fn collect(&self, samples: &mut Samples<'_>) {
        self.messages.collect(samples);
        self.pauses.collect(
            samples,
            "destination_pauses",
            "Times that publishing was suspended because the destination was unavailable or throttling.",
        );
        samples.counter("read_records", "Records read from the table.", Some(self.read_records.get()));
        samples.histogram(
            "read_duration_seconds",
            "Duration of reads that returned records.",
            &self.read_duration,
        );
        samples.counter("settled", "Outcomes written to the table.", Some(self.settled.get()));
        samples.counter(
            "stale_settles",
            "Outcomes rejected because another relay had taken the lane.",
            Some(self.stale_settles.get()),
        );
        samples.counter(
            "gone_settles",
            "Outcomes whose record was already settled or deleted.",
            Some(self.gone_settles.get()),
        );
        samples.histogram(
            "settle_duration_seconds",
            "Duration of writing one batch of outcomes.",
            &self.settle_duration,
        );
        samples.counter("lanes_taken", "Lanes taken.", Some(self.lanes_taken.get()));
        samples.counter(
            "lanes_taken_expired",
            "Lanes taken over from relays whose lease expired.",
            Some(self.lanes_taken_expired.get()),
        );
        self.store_failures.collect(samples, "store_failures", "Failed database calls.");
        self.task_restarts.collect(samples, "task_restarts", "Relay tasks restarted after a panic.");
        self.upkeep_runs.collect(
            samples,
            "upkeep_runs",
            "Retention cleanup runs, by whether this relay held the maintenance lease.",
        );
        self.upkeep_deleted.collect(samples, "upkeep_deleted", "Rows deleted by retention cleanup.");
    }

    pub(super) fn record(&self, event: &Event<'_>) {
        match event {
            Event::Published { destination, record, took } => {
                let end_to_end = SystemClock.now().duration_since(record.enqueued_at).unwrap_or_default();
                self.messages.published(destination, &record.event_type, *took, end_to_end);
            }
            Event::Retried { destination, record, .. } => {
                self.messages.retried(destination, &record.event_type);
            }
            Event::Died { destination, record, .. } => {
                self.messages.dead_lettered(destination, &record.event_type);
            }
            Event::Paused { destination, .. } => {
                self.pauses.add(destination, 1);
            }
            Event::Read { records, took } => {
                self.read_records.inc_by(*records as u64);
                self.read_duration.observe(took.as_secs_f64());
            }
            Event::Settled { report, took } => {
                self.settled.inc_by(report.applied as u64);
                self.stale_settles.inc_by(report.stale as u64);
                self.gone_settles.inc_by(report.gone as u64);
                self.settle_duration.observe(took.as_secs_f64());
            }
            Event::LanesTaken { lanes, from_expired } => {
                self.lanes_taken.inc_by(*lanes as u64);
                self.lanes_taken_expired.inc_by(*from_expired as u64);
            }
            Event::StoreFailed { operation, .. } => {
                self.store_failures.add(operation, 1);
            }
            Event::TaskRestarted { task } => {
                self.task_restarts.add(task, 1);
            }
            Event::Upkeep { report } => {
                let turn = if report.ours { "ours" } else { "other" };
                self.upkeep_runs.add(turn, 1);
                self.upkeep_deleted.add("processed", report.purged as u64);
                self.upkeep_deleted.add("keys", report.keys_purged as u64);
                self.upkeep_deleted.add("inbox", report.inbox_purged as u64);
            }
            _ => {}
        }
    }
}

/// A counter for each value of one label. Unlike a `Family` of the metrics library, it can list its counts.
struct CountsByLabel {
    label: &'static str,
    counts: Mutex<BTreeMap<String, u64>>,
}

impl CountsByLabel {
    /// Starts the known values at zero, so that they are exported before their first event.
    fn new(label: &'static str, known_values: &[impl AsRef<str>]) -> Self {
        let counts = known_values.iter().map(|value| (value.as_ref().to_owned(), 0));
        Self { label, counts: Mutex::new(counts.collect()) }
    }

    fn add(&self, value: &str, count: u64) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(value.to_owned()).or_default() += count;
    }

    fn collect(&self, samples: &mut Samples<'_>, name: &'static str, help: &'static str) {
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let labelled = counts.iter().map(|(value, count)| (vec![(self.label, value.as_str())], *count));
        samples.counters(name, help, labelled);
    }
}
