//! Counters and histograms of the relay's events.

use posthaste::{Clock, Event, SystemClock};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::messages::Messages;
use super::register::{ByDestination, Counters, counter, counters, histogram};

/// The name and value of a label whose values are fixed.
type Label = [(&'static str, &'static str); 1];

/// The metrics that the relay's events update.
pub(super) struct EventMetrics {
    messages: Messages,
    pauses: Counters<ByDestination>,
    read_records: Counter,
    read_duration: Histogram,
    settled: Counter,
    stale_settles: Counter,
    gone_settles: Counter,
    settle_duration: Histogram,
    lanes_taken: Counter,
    lanes_taken_expired: Counter,
    store_failures: Counters<Label>,
    task_restarts: Counters<Label>,
    upkeep_runs: Counters<Label>,
    upkeep_deleted: Counters<Label>,
}

impl EventMetrics {
    pub(super) fn new(destinations: &[String], registry: &mut Registry) -> Self {
        let metrics = Self {
            messages: Messages::new(destinations, registry),
            pauses: counters(
                registry,
                "destination_pauses",
                "Times that publishing was suspended because the destination was unavailable or throttling",
            ),
            read_records: counter(registry, "read_records", "Records read from the table"),
            read_duration: histogram(registry, "read_duration", "Duration of reads that returned records"),
            settled: counter(registry, "settled", "Outcomes written to the table"),
            stale_settles: counter(
                registry,
                "stale_settles",
                "Outcomes rejected because another relay had taken the lane",
            ),
            gone_settles: counter(
                registry,
                "gone_settles",
                "Outcomes whose record was already settled or deleted",
            ),
            settle_duration: histogram(
                registry,
                "settle_duration",
                "Duration of writing one batch of outcomes",
            ),
            lanes_taken: counter(registry, "lanes_taken", "Lanes taken"),
            lanes_taken_expired: counter(
                registry,
                "lanes_taken_expired",
                "Lanes taken over from relays whose lease expired",
            ),
            store_failures: counters(registry, "store_failures", "Failed database calls"),
            task_restarts: counters(registry, "task_restarts", "Relay tasks restarted after a panic"),
            upkeep_runs: counters(
                registry,
                "upkeep_runs",
                "Retention cleanup runs, by whether this relay held the maintenance lease",
            ),
            upkeep_deleted: counters(registry, "upkeep_deleted", "Rows deleted by retention cleanup"),
        };
        // Export zero counts from the start.
        for operation in ["lease", "read", "settle", "upkeep", "leave", "begin attempt", "set idle"] {
            drop(metrics.store_failures.get_or_create(&[("operation", operation)]));
        }
        for task in ["loop", "lease", "upkeep"] {
            drop(metrics.task_restarts.get_or_create(&[("task", task)]));
        }
        for turn in ["ours", "other"] {
            drop(metrics.upkeep_runs.get_or_create(&[("turn", turn)]));
        }
        for rows in ["processed", "keys", "inbox"] {
            drop(metrics.upkeep_deleted.get_or_create(&[("rows", rows)]));
        }
        for destination in destinations {
            drop(metrics.pauses.get_or_create(&ByDestination { destination: destination.clone() }));
        }
        metrics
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
                self.pauses.get_or_create(&ByDestination { destination: (*destination).to_owned() }).inc();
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
                self.store_failures.get_or_create(&[("operation", operation)]).inc();
            }
            Event::TaskRestarted { task } => {
                self.task_restarts.get_or_create(&[("task", task)]).inc();
            }
            Event::Upkeep { report } => {
                let turn = if report.ours { "ours" } else { "other" };
                self.upkeep_runs.get_or_create(&[("turn", turn)]).inc();
                let deleted = [
                    ("processed", report.purged),
                    ("keys", report.keys_purged),
                    ("inbox", report.inbox_purged),
                ];
                for (rows, count) in deleted {
                    self.upkeep_deleted.get_or_create(&[("rows", rows)]).inc_by(count as u64);
                }
            }
            _ => {}
        }
    }
}
