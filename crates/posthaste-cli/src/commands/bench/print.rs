//! The progress and results of a benchmark as text.

use std::io;

use clap::ValueEnum;
use posthaste_bench::{Cost, HistoryStep, RateCost, Report, Reporter, RoundTrip, Run, Usage, group_digits};

use crate::failure::{note, warn};
use crate::output::{Output, Style, Table, counted};
use crate::progress::Progress;

/// Shows warnings on stderr, and progress unless `quiet`.
pub(super) struct Stderr {
    pub(super) quiet: bool,
}

impl Reporter for Stderr {
    fn status(&self, text: &str) {
        if !self.quiet {
            note(text);
        }
    }

    fn warn(&self, text: &str) {
        warn(text);
    }

    fn progress(&self, total: u64, label: &'static str) -> Box<dyn FnMut(u64) + Send> {
        let mut progress = (!self.quiet).then(|| Progress::new(Some(total), label));
        Box::new(move |done| progress.iter_mut().for_each(|progress| progress.set(done)))
    }
}

pub(super) fn report(output: &mut Output, report: &Report) -> io::Result<()> {
    let Report { benchmark, server, load, median: run, runs, .. } = report;
    output.line(format_args!("{benchmark} on {server}, median of {}", counted(runs.len() as u64, "run")))?;
    let mut table = Table::new();
    let additions = load.all_additions();
    if !additions.is_empty() {
        table.field("  additions", additions.join(", "));
    }
    if let Some(case) = load.degraded.as_ref().and_then(ValueEnum::to_possible_value) {
        let backlog =
            if load.backlog() > 0 { format!(", backlog of {}", load.backlog()) } else { String::new() };
        table.field("  degraded", format!("{}{backlog}", case.get_name()));
    }
    if let Some(ms) = report.poll_interval_ms {
        table.field("  poll interval", format!("{ms} ms"));
    }
    if let Some(RoundTrip { requested_ms, measured_ms, .. }) = report.round_trip {
        table.field("  round trip", format!("{requested_ms:.2} ms requested, {measured_ms:.2} ms measured"));
    }
    if !run.rates.is_empty() {
        if let Some(reason) = &report.server_cpu_unavailable {
            table.field("  server CPU", format!("unavailable: {reason}"));
        }
        output.table(&table)?;
        output.line("")?;
        return output.table(&costs(&run.rates));
    }
    if !run.history.is_empty() {
        output.table(&table)?;
        return output.table(&history(&run.history));
    }
    if run.messages > 0 {
        table.field("  messages", format!("{} of {} bytes", run.messages, load.payload_bytes));
    }
    if run.per_second > 0.0 {
        table.field(
            "  throughput",
            format!("{} msgs/s in {:.2} s", group_digits(run.per_second), run.seconds),
        );
    }
    for baseline in &run.baselines {
        let ratio = baseline.ratio.map_or_default(|ratio| format!("; ratio {ratio:.2}"));
        let cpu = baseline.cpu_micros_per_message.filter(|micros| *micros >= 1.0);
        let cpu = cpu.map_or_default(|micros| format!("; {micros:.0} µs of CPU per message"));
        table.field(
            &format!("  baseline: {}", baseline.what),
            format!("{}/s{ratio}{cpu}", group_digits(baseline.per_second)),
        );
    }
    for (name, latency) in [("  latency", run.latency), ("  enqueue latency", run.enqueue_latency)] {
        if let Some(latency) = latency {
            table.field(name, latency.to_string());
        }
    }
    add_resource_use(&mut table, run);
    output.table(&table)
}

fn add_resource_use(table: &mut Table, run: &Run) {
    if let Some(bytes) = run.peak_rss_bytes {
        table.field("  peak memory (this process)", format!("{:.1} MiB", bytes as f64 / 1024.0 / 1024.0));
    }
    let per = if run.messages == 0 { "second" } else { "message" };
    let values = [
        ("  CPU (this process)", Some(run.cpu_micros_per_message), "µs "),
        ("  CPU (server)", run.database_cpu_micros_per_message, "µs "),
        ("  statements", run.statements_per_message, ""),
        ("  transactions (database)", run.transactions_per_message, ""),
        ("  WAL or redo log (server)", run.log_bytes_per_message, "bytes "),
        ("  dead rows", run.dead_rows_per_message, ""),
    ];
    for (name, value, unit) in values {
        if let Some(value) = value {
            table.field(name, format!("{value:.2} {unit}per {per}"));
        }
    }
}

/// Two rows for each step, one for each size of the table.
fn history(steps: &[HistoryStep]) -> Table {
    let mut table = Table::with_headings(&["step", "history", "ms", "ratio", "peak MiB"]);
    for step in steps {
        for (size, ratio) in [String::new(), number(step.ratio, 2)].into_iter().enumerate() {
            let memory = step.peak_rss_bytes[size].map_or_default(|bytes| (bytes >> 20).to_string());
            let millis = number(step.seconds[size] * 1e3, 1);
            let cells = [step.what.clone(), step.rows[size].to_string(), millis, ratio, memory];
            table.row(cells.into_iter().map(|cell| (cell, Style::Plain)).collect());
        }
    }
    table
}

/// A heading, the number of decimal places, and the value.
type Column = (&'static str, usize, fn(&Usage) -> Option<f64>);

const COLUMNS: [Column; 7] = [
    ("msgs/s", 0, |usage| usage.messages_per_second),
    ("server cores", 3, |usage| usage.server_cpu_cores),
    ("process cores", 3, |usage| usage.process_cpu_cores),
    ("statements/s", 1, |usage| usage.statements_per_second),
    ("transactions/s", 1, |usage| usage.transactions_per_second),
    ("log bytes/s", 0, |usage| usage.log_bytes_per_second),
    ("binlog bytes/s", 0, |usage| usage.binlog_bytes_per_second),
];

/// Four rows for each rate and system. Columns without values are omitted.
fn costs(rates: &[RateCost]) -> Table {
    let is_used =
        |(_, _, value): &&Column| rates.iter().any(|rate| value(&rate.posthaste.with_relay).is_some());
    let columns: Vec<_> = COLUMNS.iter().filter(is_used).collect();
    let headings = ["rate", ""].into_iter().chain(columns.iter().map(|column| column.0));
    let mut table = Table::with_headings(&headings.chain(["p50 ms", "p99 ms"]).collect::<Vec<_>>());
    for costs in rates {
        for (prefix, cost) in [("", Some(&costs.posthaste)), ("stand-in: ", costs.velmie_stand_in.as_ref())] {
            let Some(Cost { producer, with_relay, relay, ratio, latency, .. }) = cost else { continue };
            for (name, usage, fixed_places, latency) in [
                ("producer alone", producer, None, None),
                ("with relay", with_relay, None, *latency),
                ("relay", relay, None, None),
                ("relay / producer", ratio, Some(2), None),
            ] {
                let mut cells = vec![costs.rate.to_string(), format!("{prefix}{name}")];
                cells.extend(columns.iter().map(|(_, places, value)| {
                    value(usage).map_or_default(|value| number(value, fixed_places.unwrap_or(*places)))
                }));
                cells.extend(latency.iter().flat_map(|it| [number(it.p50_ms, 1), number(it.p99_ms, 1)]));
                table.row(cells.into_iter().map(|cell| (cell, Style::Plain)).collect());
            }
        }
    }
    table
}

fn number(value: f64, places: usize) -> String {
    if places == 0 && value >= 0.0 { group_digits(value) } else { format!("{value:.places$}") }
}
