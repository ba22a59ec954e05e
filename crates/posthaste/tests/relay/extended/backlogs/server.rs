//! A web server with a fixed number of workers and a queue. It finishes abandoned requests, as gunicorn does.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use posthaste::{
    BatchKeys, BatchOutcome, Batching, FailureScope, Message, MessageId, PublishError, Publisher,
    PublisherLimits, Record, async_trait,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::support::millis;

const CONNECTING_TIME: Duration = Duration::from_millis(20);

/// How messages map to targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// One URL with `isolate_event_types`, as `init` writes it.
    IsolatedTypes,
    OneUrl,
    UrlPerType,
    UrlPerKey,
    /// One URL that takes up to ten messages in a request.
    Batches,
}

/// A message that occupies a worker for this many milliseconds. With zero, it is answered without a worker.
pub(super) fn event(event_type: &str, key: usize, cost: u64) -> Message {
    Message::new(event_type).aggregate("key", key).header("cost", cost.to_string())
}

struct State {
    /// When each worker is free.
    workers: Vec<Instant>,
    random: fastrand::Rng,
    /// Multiplies the time of each request.
    slowdown: f64,
    /// Each busy worker adds this to the time of a request.
    contention: Duration,
    /// This many further requests need a new connection.
    connecting: usize,
    received: usize,
    delivered: HashSet<MessageId>,
}

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Server {
    state: Arc<Mutex<State>>,
    layout: Layout,
    timeout: Duration,
}

impl Server {
    pub(super) fn new(layout: Layout, timeout: Duration, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        let state = State {
            workers: Vec::new(),
            random,
            slowdown: 1.0,
            contention: Duration::ZERO,
            connecting: 0,
            received: 0,
            delivered: HashSet::new(),
        };
        Self { state: Arc::new(Mutex::new(state)), layout, timeout }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test has panicked")
    }

    /// Sets the number of workers. New ones need `start_up` before their first request.
    pub(super) fn scale(&self, workers: usize, start_up: Duration) {
        self.state().workers.resize(workers, Instant::now() + start_up);
    }

    pub(super) fn slow_down(&self, factor: f64) {
        self.state().slowdown = factor;
    }

    pub(super) fn set_contention(&self, contention: Duration) {
        self.state().contention = contention;
    }

    pub(super) fn set_connecting(&self, requests: usize) {
        self.state().connecting = requests;
    }

    /// How long a request of another client would wait for a worker.
    pub(super) fn wait(&self) -> Duration {
        *self.state().workers.iter().min().expect("there is a worker") - Instant::now()
    }

    /// The messages that have arrived, including repeats.
    pub(super) fn received(&self) -> usize {
        self.state().received
    }

    /// The distinct messages that were answered in time.
    pub(super) fn delivered(&self) -> usize {
        self.state().delivered.len()
    }

    /// Queues a request, and returns when it will be answered. Its time varies by 5 %.
    fn admit(&self, records: &[Arc<Record>]) -> Instant {
        let cost = records.iter().map(|it| it.headers["cost"].parse::<u64>().expect("a number")).sum();
        let mut state = self.state();
        state.received += records.len();
        if cost == 0 {
            return Instant::now();
        }

        let now = Instant::now();
        let busy = state.workers.iter().filter(|free_at| **free_at > now);
        let contention: Duration = busy.map(|_| state.contention).sum();
        let work = (millis(cost) + contention).mul_f64(state.slowdown * (0.95 + state.random.f64() / 10.0));
        let free_at = state.workers.iter_mut().min().expect("there is a worker");
        *free_at = now.max(*free_at) + work;
        *free_at
    }

    async fn answer(&self, records: &[Arc<Record>]) {
        if self.state().connecting > 0 {
            self.state().connecting -= 1;
            sleep(CONNECTING_TIME).await;
        }
        sleep_until(self.admit(records)).await;
    }

    async fn post(&self, records: &[Arc<Record>]) -> Result<(), PublishError> {
        timeout(self.timeout, self.answer(records)).await.map_err(|_| self.timeout_error())?;
        self.state().delivered.extend(records.iter().map(|record| record.id));
        Ok(())
    }
}

#[async_trait]
impl Publisher for Server {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        self.post(&[record]).await
    }

    async fn publish_batch(&self, records: &[Arc<Record>]) -> BatchOutcome {
        self.post(records).await.into()
    }

    fn batching(&self) -> Option<Batching> {
        (self.layout == Layout::Batches).then(|| Batching::new(10, BatchKeys::Runs))
    }

    fn timeout_error(&self) -> PublishError {
        PublishError::unavailable("timed out").with_scope(FailureScope::Unknown).with_timeout()
    }

    fn target(&self, record: &Record) -> Option<String> {
        match self.layout {
            Layout::OneUrl | Layout::Batches => None,
            Layout::IsolatedTypes | Layout::UrlPerType => Some(record.event_type.clone()),
            Layout::UrlPerKey => Some(record.aggregate.aggregate_id().to_owned()),
        }
    }

    fn posthaste_limits(&self) -> Result<PublisherLimits, posthaste::Error> {
        Ok(PublisherLimits::default().with_one_endpoint(self.layout == Layout::IsolatedTypes))
    }

    fn latency_limit(&self) -> Option<Duration> {
        Some(self.timeout)
    }

    fn instance(&self) -> usize {
        Arc::as_ptr(&self.state).addr()
    }
}
