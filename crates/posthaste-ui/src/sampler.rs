//! The task that polls one outbox. Live pages read its snapshot, so more viewers cause no more queries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use posthaste::fan_out::Tables;
use posthaste::ops::{BlockingKey, Cause, CountLimit, Finding, Health, Lag, Operations, Ranking, Reading};
use posthaste::{Admin, Clock, Count, Error, SystemClock};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::rates::{RateMeter, Rates};

const COUNT_LIMIT: CountLimit = CountLimit { cap: 100_000, max_rows: 200_000 };
const MAX_SAMPLES: usize = 3_600;
const MAX_BLOCKING_KEYS: usize = 8;
const RANKING_TIME_LIMIT: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// After a slow sample, the task waits this many times as long as the sample took, up to [`MAX_BACKOFF`].
const BACKOFF_FACTOR: u32 = 9;
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// One point of the charts. `None` is unknown.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) at: SystemTime,
    pub(crate) backlog: Option<f64>,
    pub(crate) lag: Option<Lag>,
    pub(crate) rates: Option<Rates>,
}

#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    /// The last successful reading and its time.
    pub(crate) latest: Option<(SystemTime, Reading)>,
    /// What the relays reported at that reading.
    pub(crate) health: Health,
    /// `None` if nothing is blocked.
    pub(crate) blocking_keys: Option<Result<Ranking<BlockingKey>, String>>,
    /// Set if the last attempt failed.
    pub(crate) error: Option<String>,
    pub(crate) history: History,
    /// The samples of each destination of the last successful reading.
    pub(crate) destination_histories: BTreeMap<String, History>,
}

/// Samples, oldest first. Every request clones the snapshot, so they are shared.
type History = Arc<Vec<Sample>>;

impl Snapshot {
    /// Adds a point to every chart.
    fn add_samples(&mut self, reading: &Reading, health: &Health, meter: &RateMeter) {
        let at = SystemClock.now();
        let total = Sample {
            at,
            backlog: Some((reading.stats.ready.count + reading.stats.waiting.count) as f64),
            lag: Some(health.lag),
            rates: meter.total().filter(|_| health.is_complete),
        };
        append(&mut self.history, total);

        self.destination_histories.retain(|name, _| reading.destinations.contains_key(name));
        for (name, destination) in &reading.destinations {
            let sample = Sample {
                at,
                backlog: Some(destination.backlog().count as f64),
                lag: Some(destination.lag()),
                rates: meter.of(name).filter(|_| health.is_complete),
            };
            append(self.destination_histories.entry(name.clone()).or_default(), sample);
        }
    }

    /// Adds a gap to every chart.
    fn add_gap(&mut self) {
        let unknown = Sample { at: SystemClock.now(), backlog: None, lag: None, rates: None };
        for history in self.destination_histories.values_mut().chain([&mut self.history]) {
            append(history, unknown);
        }
    }
}

fn append(history: &mut History, sample: Sample) {
    let samples = Arc::make_mut(history);
    if samples.len() == MAX_SAMPLES {
        samples.remove(0);
    }
    samples.push(sample);
}

/// The handle of the task, which ends when this and its clones are dropped.
#[derive(Clone)]
pub(crate) struct Sampler {
    /// The tables that it samples.
    pub(crate) tables: Arc<Tables>,
    snapshot: watch::Receiver<Snapshot>,
    refreshes: mpsc::UnboundedSender<oneshot::Sender<()>>,
}

impl Sampler {
    /// Starts the task. `defined` lists the destinations in the relays' configuration, if it is known.
    pub(crate) fn start(
        admin: Arc<dyn Admin>,
        operations: Operations,
        interval: Duration,
        defined: Option<Vec<String>>,
    ) -> Self {
        let (sender, snapshot) = watch::channel(Snapshot::default());
        let (refreshes, requests) = mpsc::unbounded_channel();
        let tables = Arc::new(Tables::new(admin));
        let task = Task {
            tables: tables.clone(),
            operations: operations.with_time_limit(RANKING_TIME_LIMIT),
            defined,
            meter: RateMeter::default(),
            snapshot: sender,
        };
        tokio::spawn(task.run(interval, requests));
        Self { tables, snapshot, refreshes }
    }

    /// Returns the current snapshot, waiting for the first sample if necessary.
    pub(crate) async fn snapshot(&self) -> Snapshot {
        let mut receiver = self.snapshot.clone();
        let sampled = receiver.wait_for(|snapshot| !snapshot.history.is_empty()).await;
        sampled.map(|snapshot| snapshot.clone()).unwrap_or_default()
    }

    pub(crate) fn dead(&self) -> Count {
        self.snapshot.borrow().latest.as_ref().map(|(_, reading)| reading.stats.dead).unwrap_or_default()
    }

    pub(crate) fn has_failed_messages(&self) -> bool {
        !self.snapshot.borrow().health.failures.groups.is_empty()
    }

    /// The outages, failing targets and refused updates of the last successful reading.
    pub(crate) fn failures(&self) -> Vec<Finding> {
        let mut findings = self.snapshot.borrow().health.findings();
        findings.retain(|finding| finding.cause != Cause::Unreported);
        findings
    }

    /// Updates the snapshot now, so that the next page shows the effect of a change.
    pub(crate) async fn refresh(&self) {
        let (done, refreshed) = oneshot::channel();
        if self.refreshes.send(done).is_ok() {
            let _ = refreshed.await;
        }
    }
}

struct Task {
    tables: Arc<Tables>,
    operations: Operations,
    defined: Option<Vec<String>>,
    meter: RateMeter,
    snapshot: watch::Sender<Snapshot>,
}

impl Task {
    async fn run(mut self, interval: Duration, mut requests: mpsc::UnboundedReceiver<oneshot::Sender<()>>) {
        loop {
            let started = Instant::now();
            self.sample().await;
            let next = Instant::now() + (started.elapsed() * BACKOFF_FACTOR).min(MAX_BACKOFF).max(interval);
            while let Ok(request) = timeout_at(next, requests.recv()).await {
                let Some(done) = request else { return };
                self.read_stats().await;
                let _ = done.send(());
            }
        }
    }

    async fn sample(&mut self) {
        let Some((reading, health, at)) = self.read_stats().await else {
            self.snapshot.send_modify(Snapshot::add_gap);
            return;
        };
        self.meter.update(&health.table_reports, at);
        self.snapshot.send_modify(|snapshot| snapshot.add_samples(&reading, &health, &self.meter));
    }

    /// Updates the snapshot, and returns the reading with the time at which the reports were read.
    async fn read_stats(&self) -> Option<(Reading, Health, Instant)> {
        let read = async {
            let reading = Reading::load(&self.tables, Some(COUNT_LIMIT), self.defined.as_deref()).await?;
            let health = Health::of(&reading).await;
            Ok((reading, health, Instant::now()))
        };
        let (reading, health, at) = match bounded(read).await {
            Ok(reading) => reading,
            Err(error) => {
                if self.snapshot.borrow().error.is_none() {
                    tracing::warn!(error, "the dashboard cannot read the database");
                }
                self.snapshot.send_modify(|snapshot| snapshot.error = Some(error));
                return None;
            }
        };
        let blocking_keys = if reading.stats.blocked == Count::default() {
            None
        } else {
            Some(bounded(self.operations.blocking_keys(MAX_BLOCKING_KEYS)).await)
        };
        self.snapshot.send_modify(|snapshot| {
            snapshot.latest = Some((SystemClock.now(), reading.clone()));
            snapshot.health = health.clone();
            snapshot.blocking_keys = blocking_keys;
            snapshot.error = None;
        });
        Some((reading, health, at))
    }
}

async fn bounded<T>(query: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    match timeout(QUERY_TIMEOUT, query).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {QUERY_TIMEOUT:?}")),
    }
}
