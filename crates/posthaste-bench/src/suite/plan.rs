//! The benchmarks that a suite runs.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The size of a suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Plan {
    /// The middle range of every chart; takes minutes
    Mini,
    /// Every point; takes half an hour or more
    Full,
    /// One point of each kind, as a smoke test
    #[value(hide = true)]
    Tiny,
}

/// The y axis of a chart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Metric {
    Throughput,
    Latency,
}

/// A section of the report.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// The parameter that varies.
    pub(super) x: &'static str,
    pub(super) chart: Option<Metric>,
}

const fn group(name: &'static str, title: &'static str, x: &'static str) -> Group {
    Group { name, title, x, chart: Some(Metric::Throughput) }
}

pub(super) const GROUPS: [Group; 13] = [
    group("enqueue", "Enqueueing", "producers"),
    group("in-flight", "Draining by messages in flight", "in flight"),
    group("settle-batch", "Draining by settle batch size", "outcomes"),
    group("payload", "Draining by payload size", "bytes"),
    group("keys", "Draining by number of keys", "keys"),
    group("backlog", "Draining a backlog", "messages"),
    group("snapshot", "Draining while an old snapshot is open", "messages"),
    group("partition", "Draining a partitioned outbox", "messages"),
    group("blocked", "Draining with blocked keys", "blocked keys of 1,000"),
    group("relays", "Draining by number of relays", "relays"),
    Group { chart: Some(Metric::Latency), ..group("mixed", "Commit-to-publish latency", "msgs/s enqueued") },
    group("both", "Enqueueing and draining concurrently", "producers"),
    Group { chart: None, ..group("idle", "An idle relay", "relays") },
];

/// One benchmark of a suite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Point {
    /// Unique within a plan.
    pub(super) id: String,
    pub(super) group: String,
    /// The line of the chart.
    pub(super) series: String,
    pub(super) x: String,
    /// The arguments of `posthaste bench`.
    pub(super) arguments: Vec<String>,
}

/// The parameter values of a plan.
struct Scale {
    messages: u64,
    /// The number of messages where each has its own transaction.
    single: u64,
    repeats: u64,
    in_flight: &'static [u64],
    batches: &'static [u64],
    payloads: &'static [u64],
    producers: &'static [u64],
    rates: &'static [u64],
    backlogs: &'static [u64],
    relays: &'static [u64],
    keys: &'static [u64],
    blocked: &'static [u64],
}

const MINI: Scale = Scale {
    messages: 20_000,
    single: 10_000,
    repeats: 3,
    in_flight: &[16, 256],
    batches: &[100, 1_000],
    payloads: &[128, 4_096],
    producers: &[1, 8],
    rates: &[100, 1_000],
    backlogs: &[10_000, 60_000],
    relays: &[1, 2, 4],
    keys: &[0, 1, 1_000],
    blocked: &[0, 500],
};

const FULL: Scale = Scale {
    messages: 100_000,
    single: 20_000,
    repeats: 3,
    in_flight: &[1, 4, 16, 64, 256, 1_024],
    batches: &[10, 100, 500, 1_000, 4_000],
    payloads: &[128, 512, 4_096, 16_384, 131_072],
    producers: &[1, 2, 4, 8, 16, 32],
    rates: &[10, 100, 500, 1_000, 2_000, 4_000],
    backlogs: &[10_000, 100_000, 1_000_000],
    relays: &[1, 2, 4, 8],
    keys: &[0, 1, 10, 1_000, 100_000],
    blocked: &[0, 10, 100, 500, 900],
};

const TINY: Scale = Scale {
    messages: 100,
    single: 100,
    repeats: 1,
    in_flight: &[16],
    batches: &[100],
    payloads: &[128],
    producers: &[2],
    rates: &[500],
    backlogs: &[100],
    relays: &[1],
    keys: &[1],
    blocked: &[50],
};

/// The limit on the total payload of one run.
const MAX_BYTES: u64 = 512 * 1024 * 1024;

pub(super) fn points(plan: Plan, is_sqlite: bool) -> Vec<Point> {
    let scale = match plan {
        Plan::Mini => &MINI,
        Plan::Full => &FULL,
        Plan::Tiny => &TINY,
    };
    let (mut points, usual) = (Vec::new(), scale.messages);
    let mut add = |group: &str, series: &str, x: u64, messages: u64, command: &str| {
        // One run of a million messages is as stable as several short ones.
        let repeats = if messages >= 1_000_000 { 1 } else { scale.repeats };
        let warm_up = (messages / 10).min(2_000);
        let keys = if group == "keys" { x } else { messages.min(1_000) };
        let command = command.replace("{x}", &x.to_string());
        let line =
            format!("{command} --keys {keys} --messages {messages} --warm-up {warm_up} --repeats {repeats}");
        let (id, arguments) = (format!("{group}/{series}/{x}"), line.split(' ').map(str::to_owned).collect());
        points.push(Point { id, group: group.into(), series: series.into(), x: x.to_string(), arguments });
    };
    for &x in scale.producers {
        add("enqueue", "1 per transaction", x, scale.single, "enqueue --producers {x}");
        add("enqueue", "100 per transaction", x, usual, "enqueue --producers {x} --batch 100");
        add("both", "one relay", x, scale.single, "mixed --producers {x}");
    }
    for &x in scale.in_flight {
        add("in-flight", "rows kept", x, usual, "drain --in-flight {x}");
        add("in-flight", "rows deleted", x, usual, "drain --in-flight {x} --delete");
    }
    for &x in scale.batches {
        add("settle-batch", "rows kept", x, usual, "drain --no-floor --settle-batch {x}");
    }
    for &x in scale.payloads {
        let messages = usual.min(MAX_BYTES / x);
        add("payload", "random", x, messages, "drain --no-floor --payload-bytes {x} --payload random");
        add("payload", "fixed", x, messages, "drain --no-floor --payload-bytes {x} --payload fixed");
    }
    for &x in scale.keys {
        add("keys", "uniform", x, usual, "drain --no-floor");
        if x > 1 {
            add("keys", "skewed", x, usual, "drain --no-floor --skewed");
        }
    }
    for &x in scale.blocked {
        add("blocked", "rows kept", x, usual, "drain --no-floor --blocked-keys {x}");
    }
    for &x in scale.backlogs {
        add("backlog", "rows kept", x, x, "drain --no-floor");
        add("backlog", "rows deleted", x, x, "drain --no-floor --delete");
        add("snapshot", "rows kept", x, x, "drain --no-floor --hold-snapshot");
        add("snapshot", "rows deleted", x, x, "drain --no-floor --hold-snapshot --delete");
        if !is_sqlite {
            add("partition", "daily", x, x, "drain --no-floor --partition day");
            add("partition", "monthly", x, x, "drain --no-floor --partition month");
        }
    }
    // On SQLite, additional relays are standbys.
    for &x in scale.relays.iter().filter(|relays| !is_sqlite || **relays == 1) {
        add("relays", "rows kept", x, usual, "drain --no-floor --relays {x}");
    }
    for &x in scale.rates {
        add("mixed", "one relay", x, usual.min(x * 5), "mixed --rate {x}");
    }
    add("idle", "idle", 1, 1, if plan == Plan::Tiny { "idle --for 1s" } else { "idle --for 10s" });
    points
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;
    use crate::Load;

    #[test]
    fn every_plan_has_valid_and_distinct_points_in_every_group() {
        for plan in [Plan::Mini, Plan::Full, Plan::Tiny] {
            let points = points(plan, false);
            assert_eq!(points.iter().map(|point| &point.id).collect::<BTreeSet<_>>().len(), points.len());
            let groups: BTreeSet<_> = points.iter().map(|point| point.group.as_str()).collect();
            assert_eq!(groups, GROUPS.iter().map(|group| group.name).collect());
            for point in points.iter().filter(|point| point.group != "idle") {
                assert!(!point.id.contains([',', '"']), "{} would need quoting in CSV", point.id);
                let arguments = point.arguments.iter().filter(|argument| *argument != "--no-floor");
                Load::try_parse_from(arguments).unwrap().validate().unwrap();
            }
        }
    }
}
