//! The report of a suite, as Markdown with SVG charts.

use std::fmt::Write as _;
use std::path::Path;

use super::chart::Chart;
use super::plan::{GROUPS, Group, Metric};
use super::results::{Entry, Header, write_file};
use crate::{Error, markdown_table};

/// Returns the report, and writes its charts to `directory`.
pub(super) fn render(directory: &Path, header: &Header, entries: &[Entry]) -> Result<String, Error> {
    let server = entries.iter().find_map(|entry| Some(entry.report.as_ref()?.server.as_str()));
    let mut text = format!(
        "# Benchmarks on {}\n\nPosthaste {}, plan `{}`, {}. Results are medians, except that a million messages are run once. \
         Ratios compare with the database's baseline without an outbox in the same run. CPU time, WAL or redo log bytes and dead \
         rows are per message, or per second for an idle relay. See docs/benchmarks.md in the Posthaste repository.\n",
        server.unwrap_or("an unknown database"),
        header.version,
        format!("{:?}", header.plan).to_lowercase(),
        header.machine
    );
    for group in &GROUPS {
        let entries: Vec<_> = entries.iter().filter(|entry| entry.point.group == group.name).collect();
        if entries.is_empty() {
            continue;
        }
        let _ = write!(text, "\n## {}\n\n", group.title);
        if let Some(chart) = chart(group, &entries) {
            let file = format!("{}.svg", group.name);
            write_file(&directory.join(&file), &chart.svg().map_err(Error::failed)?)?;
            let _ = write!(text, "![{}]({file})\n\n", group.title);
        }
        let rows = entries.iter().map(|Entry { point, report, error }| {
            let failure = || format!("failed: {}", error.as_deref().unwrap_or_default());
            (
                [point.series.as_str(), &point.x],
                report.as_ref().map(|report| &report.median).ok_or_else(failure),
            )
        });
        text += &markdown_table(["case", group.x], &rows.collect::<Vec<_>>());
    }
    Ok(text)
}

fn chart(group: &Group, entries: &[&Entry]) -> Option<Chart> {
    let metric = group.chart?;
    let mut chart = Chart::new(group.title, group.x, if metric == Metric::Latency { "ms" } else { "msgs/s" });
    for (point, run) in
        entries.iter().filter_map(|entry| Some((&entry.point, &entry.report.as_ref()?.median)))
    {
        if metric == Metric::Throughput {
            chart.add(&point.series, &point.x, run.per_second);
            if let Some(baseline) = run.baselines.first() {
                chart.add(&format!("baseline: {}", point.series), &point.x, baseline.per_second);
            }
        } else if let Some(latency) = run.latency {
            for (name, value) in [("p50", latency.p50_ms), ("p95", latency.p95_ms), ("p99", latency.p99_ms)] {
                chart.add(name, &point.x, value);
            }
        }
    }
    (!chart.is_empty()).then_some(chart)
}
