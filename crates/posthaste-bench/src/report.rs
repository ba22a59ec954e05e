//! The results of a benchmark. Their serialized form is the output of `posthaste bench --json`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::backend::{Counters, growth};
use crate::{Latency, Load, RateCost, RoundTrip};

/// The result of a benchmark.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The name of the scenario.
    pub benchmark: String,
    /// The database product and version.
    pub server: String,
    /// The kind of destination, or `null`.
    pub to: String,
    /// The temporary schema, database or file of each run.
    #[serde(rename = "grounds")]
    pub backends: Vec<String>,
    /// The parameters.
    pub load: Load,
    /// The relays' poll interval, if it was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poll_interval_ms: Option<f64>,
    /// The simulated round trip to the database, if there was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub round_trip: Option<RoundTrip>,
    /// The reason why the server's CPU time could not be measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_cpu_unavailable: Option<String>,
    /// The median of each value over all runs.
    pub median: Run,
    /// The individual runs.
    pub runs: Vec<Run>,
}

/// The measurements of one run. A value is `None` if the system does not report it. In a run without messages, values per
/// message are per second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The number of measured messages.
    pub messages: u64,
    /// The elapsed time.
    pub seconds: f64,
    /// Messages per second.
    pub per_second: f64,
    /// The latency of a transaction (enqueue), of a publish (drain), or from commit to publish (mixed).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
    /// The latency of a producer's transaction (mixed).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enqueue_latency: Option<Latency>,
    /// The CPU time of this process.
    pub cpu_seconds: f64,
    /// The CPU time of this process per message.
    pub cpu_micros_per_message: f64,
    /// The peak resident memory of this process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_rss_bytes: Option<u64>,
    /// The CPU time of the whole server, if it runs on this machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database_cpu_seconds: Option<f64>,
    /// The CPU time of the whole server per message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database_cpu_micros_per_message: Option<f64>,
    /// The statements of this run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statements_per_message: Option<f64>,
    /// The transactions of the whole database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactions_per_message: Option<f64>,
    /// The WAL or redo log of the whole server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_bytes_per_message: Option<f64>,
    /// The row versions that updates and deletes made obsolete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_rows_per_message: Option<f64>,
    /// The throughputs that this run is compared with.
    #[serde(rename = "floors", skip_serializing_if = "Vec::is_empty", default)]
    pub baselines: Vec<Baseline>,
    /// The resource use at each message rate (load).
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    #[doc(hidden)]
    pub rates: Vec<RateCost>,
    /// Each step at both sizes of the table (history).
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    #[doc(hidden)]
    pub history: Vec<HistoryStep>,
}

/// One kind of work, on a smaller and on a larger table.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryStep {
    /// What was measured.
    pub what: String,
    /// The retained messages.
    pub rows: [u64; 2],
    /// The elapsed time.
    pub seconds: [f64; 2],
    /// The time on the larger table, divided by that on the smaller one.
    pub ratio: f64,
    /// The peak resident memory of this process.
    pub peak_rss_bytes: [Option<u64>; 2],
}

/// A throughput that a [`Run`] is compared with.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Baseline {
    /// What was measured.
    pub what: String,
    /// Messages per second.
    pub per_second: f64,
    /// The run's throughput divided by this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
    /// The CPU time of this process per message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_micros_per_message: Option<f64>,
}

impl Run {
    pub(crate) fn new(messages: u64, elapsed: Duration, cpu: Duration) -> Self {
        let (seconds, cpu_seconds) = (elapsed.as_secs_f64(), cpu.as_secs_f64());
        let run =
            Self { messages, seconds, per_second: messages as f64 / seconds, cpu_seconds, ..Self::default() };
        Self { cpu_micros_per_message: run.per_message(cpu_seconds * 1e6), ..run }
    }

    fn per_message(&self, total: f64) -> f64 {
        total / if self.messages == 0 { self.seconds } else { self.messages as f64 }
    }

    /// Adds the growth of the server's counters. A counter that was reset in between is omitted.
    pub(crate) fn with_server_cost(self, before: &Counters, after: &Counters) -> Self {
        let growth = |counter: fn(&Counters) -> Option<u64>| growth(counter(before), counter(after));
        let per_message = |counter| growth(counter).map(|total| self.per_message(total));
        Self {
            database_cpu_seconds: growth(|it| it.cpu_micros).map(|micros| micros / 1e6),
            database_cpu_micros_per_message: per_message(|it| it.cpu_micros),
            statements_per_message: per_message(|it| it.statements),
            transactions_per_message: per_message(|it| it.transactions),
            log_bytes_per_message: per_message(|it| it.log_bytes),
            dead_rows_per_message: per_message(|it| it.dead_rows),
            ..self
        }
    }

    /// Adds a baseline with a throughput of `per_second`.
    pub fn compare_with(&mut self, what: impl Into<String>, per_second: f64) {
        let ratio = (self.per_second > 0.0).then(|| self.per_second / per_second);
        self.baselines.push(Baseline { what: what.into(), per_second, ratio, cpu_micros_per_message: None });
    }

    /// Adds baselines that this process has measured, each with its name.
    pub(crate) fn compare_with_all(&mut self, baselines: impl IntoIterator<Item = (String, Self)>) {
        for (what, measured) in baselines {
            self.compare_with(what, measured.per_second);
            if let Some(added) = self.baselines.last_mut() {
                added.cpu_micros_per_message = Some(measured.cpu_micros_per_message);
            }
        }
    }

    /// The median of each value separately, or `None` without runs. Of two middle values it takes the lower one, so every
    /// result is a measured value.
    pub fn median(runs: &[Self]) -> Option<Self> {
        let runs = serde_json::to_value(runs).ok()?;
        serde_json::from_value(median_of(runs.as_array()?.iter().collect())).ok()
    }
}

fn median_of(mut values: Vec<&Value>) -> Value {
    let child = |index: &dyn serde_json::value::Index| {
        median_of(values.iter().filter_map(|value| value.get(index)).collect())
    };
    match values.first() {
        Some(Value::Object(first)) => first.keys().map(|key| (key.clone(), child(key))).collect(),
        Some(Value::Array(first)) => (0..first.len()).map(|at| child(&at)).collect(),
        Some(_) => {
            values.sort_by(|a, b| a.as_f64().unwrap_or(0.0).total_cmp(&b.as_f64().unwrap_or(0.0)));
            values[(values.len() - 1) / 2].clone()
        }
        None => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(seconds: u64, baseline: f64) -> Run {
        let mut run = Run::new(100, Duration::from_secs(seconds), Duration::ZERO);
        run.compare_with("INSERT", baseline);
        run
    }

    #[test]
    fn each_value_has_its_own_median() {
        let median = Run::median(&[run(1, 50.0), run(4, 10.0), run(2, 200.0)]).unwrap();
        assert_eq!((median.seconds, median.per_second, median.latency), (2.0, 50.0, None));
        assert_eq!((median.baselines[0].per_second, median.baselines[0].ratio), (50.0, Some(2.0)));
        assert!(Run::median(&[]).is_none());
    }

    #[test]
    fn a_counter_that_was_reset_is_omitted() {
        let before = Counters { log_bytes: Some(7), dead_rows: Some(2), ..Counters::default() };
        let after = Counters { log_bytes: Some(5), dead_rows: Some(52), ..Counters::default() };
        let run = run(1, 1.0).with_server_cost(&before, &after);
        assert_eq!((run.log_bytes_per_message, run.dead_rows_per_message), (None, Some(0.5)));
    }
}
