//! The progress and results of a benchmark as text.

use std::io;

use clap::ValueEnum;
use posthaste_bench::{Report, Reporter, Run, group_digits};

use crate::failure::{note, tell};
use crate::output::{Output, Table};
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
        tell("warning", text);
    }

    fn progress(&self, total: u64, what: &'static str) -> Box<dyn FnMut(u64) + Send> {
        let mut progress = (!self.quiet).then(|| Progress::new(total, what));
        Box::new(move |done| progress.iter_mut().for_each(|progress| progress.set(done)))
    }
}

pub(super) fn report(output: &mut Output, report: &Report) -> io::Result<()> {
    let Report { benchmark, server, load, median: run, runs, .. } = report;
    let plural = if runs.len() == 1 { "" } else { "s" };
    output.line(format_args!("{benchmark} on {server}, median of {} run{plural}", runs.len()))?;
    let mut table = Table::new();
    if let Some(case) = load.degraded.as_ref().and_then(ValueEnum::to_possible_value) {
        let backlog =
            if load.backlog() > 0 { format!(", backlog of {}", load.backlog()) } else { String::new() };
        table.field("  degraded", format!("{}{backlog}", case.get_name()));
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
        let ratio = baseline.ratio.map(|ratio| format!("; ratio {ratio:.2}")).unwrap_or_default();
        table.field(
            &format!("  baseline: {}", baseline.what),
            format!("{}/s{ratio}", group_digits(baseline.per_second)),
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
