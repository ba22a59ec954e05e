//! Results as a Markdown table.

use crate::Run;

/// A heading, the number of decimal places, and the value.
type Column = (&'static str, usize, fn(&Run) -> Option<f64>);

const COLUMNS: [Column; 9] = [
    ("msgs/s", 0, |run| (run.messages > 0).then_some(run.per_second)),
    ("ratio", 2, |run| run.baselines.first()?.ratio),
    ("p50 ms", 2, |run| Some(run.latency?.p50_ms)),
    ("p99 ms", 2, |run| Some(run.latency?.p99_ms)),
    ("CPU µs", 1, |run| Some(run.cpu_micros_per_message)),
    ("server CPU µs", 1, |run| run.database_cpu_micros_per_message),
    ("MiB", 0, |run| Some(run.peak_rss_bytes? as f64 / 1024.0 / 1024.0)),
    ("log bytes", 0, |run| run.log_bytes_per_message),
    ("dead rows", 2, |run| run.dead_rows_per_message),
];

/// Formats a table. Each row has two labels, and a run or the reason why there is none. Empty columns are omitted.
pub fn markdown_table(headings: [&str; 2], rows: &[([&str; 2], Result<&Run, String>)]) -> String {
    let runs = || rows.iter().filter_map(|(_, run)| run.as_deref().ok());
    let is_used = |(_, _, value): &&Column| runs().next().is_none() || runs().any(|run| value(run).is_some());
    let columns: Vec<_> = COLUMNS.iter().filter(is_used).collect();
    let line = |labels: [&str; 2], cells: Vec<String>| {
        format!("| {} | {} |\n", labels.join(" | "), cells.join(" | "))
    };
    let mut text = line(headings, columns.iter().map(|column| column.0.to_owned()).collect());
    text += &line(["---"; 2], vec!["---:".to_owned(); columns.len()]);
    for (labels, run) in rows {
        let cell = |run, (_, places, value): &Column| match (value(run), *places) {
            (None, _) => String::new(),
            (Some(value), 0) => group_digits(value),
            (Some(value), places) => format!("{value:.places$}"),
        };
        text += &match run {
            Ok(run) => line(*labels, columns.iter().map(|column| cell(run, column)).collect()),
            Err(reason) => line(*labels, vec![reason.replace('|', "\\|").replace('\n', " ")]),
        };
    }
    text
}

/// Rounds a non-negative number to an integer, and formats it with thousands separators.
pub fn group_digits(number: f64) -> String {
    let digits = format!("{number:.0}");
    digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_table_has_the_measured_columns_and_the_reasons_for_missing_runs() {
        let mut run = Run::new(1_234_567, Duration::from_secs(1), Duration::ZERO);
        run.compare_with("baseline", 2_469_134.0);
        let table =
            markdown_table(["a", "b"], &[(["1", "2"], Ok(&run)), (["3", "4"], Err("x | y".to_owned()))]);
        let expected = "| a | b | msgs/s | ratio | CPU µs |\n| --- | --- | ---: | ---: | ---: |\n\
                        | 1 | 2 | 1,234,567 | 0.50 | 0.0 |\n| 3 | 4 | x \\| y |\n";
        assert_eq!(table, expected);
    }
}
