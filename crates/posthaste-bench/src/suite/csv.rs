//! The medians of a suite as CSV.

use super::results::Entry;
use crate::Run;

type Column = (&'static str, fn(&Run) -> Option<f64>);

const COLUMNS: [Column; 13] = [
    ("per_second", |run| Some(run.per_second)),
    ("floor_per_second", |run| Some(run.baselines.first()?.per_second)),
    ("ratio", |run| run.baselines.first()?.ratio),
    ("p50_ms", |run| Some(run.latency?.p50_ms)),
    ("p95_ms", |run| Some(run.latency?.p95_ms)),
    ("p99_ms", |run| Some(run.latency?.p99_ms)),
    ("max_ms", |run| Some(run.latency?.max_ms)),
    ("cpu_micros_per_message", |run| Some(run.cpu_micros_per_message)),
    ("peak_rss_bytes", |run| Some(run.peak_rss_bytes? as f64)),
    ("database_cpu_micros_per_message", |run| run.database_cpu_micros_per_message),
    ("statements_per_message", |run| run.statements_per_message),
    ("log_bytes_per_message", |run| run.log_bytes_per_message),
    ("dead_rows_per_message", |run| run.dead_rows_per_message),
];

/// No field needs quoting, because the labels of a plan contain no commas or quotes.
pub(super) fn render(entries: &[Entry]) -> String {
    let header = format!(
        "benchmark,group,series,x,messages,payload_bytes,{}\n",
        COLUMNS.map(|(name, _)| name).join(",")
    );
    let rows = entries.iter().filter_map(|Entry { point, report, .. }| {
        let report = report.as_ref()?;
        let labels = [&report.benchmark, &point.group, &point.series, &point.x].map(String::as_str).join(",");
        let values =
            COLUMNS.map(|(_, value)| value(&report.median).map_or_default(|value| format!("{value:.3}")));
        Some(format!(
            "{labels},{},{},{}\n",
            report.median.messages,
            report.load.payload_bytes,
            values.join(",")
        ))
    });
    std::iter::once(header).chain(rows).collect()
}
