//! The relay's liveness and readiness, for `/livez`, `/readyz` and the service manager.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::ops::Incident;
use posthaste::{Clock, DestinationState, Outage, Reach, RelayHandle, Snapshot, SystemClock};
use posthaste_connect::redact;
use serde::Serialize;

use crate::incidents::{IncidentJson, UnsettledJson};

/// The longest time between two iterations of a healthy event loop.
const MAX_ITERATION_INTERVAL: Duration = Duration::from_secs(1);
/// The time without an iteration after which the event loop needs a restart.
const STUCK_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a destination's known fault, if any, without publishing.
pub(crate) type FaultCheck = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// The health of a relay, from startup to shutdown.
pub(crate) struct Health {
    phase: Mutex<Phase>,
    idle_poll: Duration,
}

enum Phase {
    /// Holds the reason why the relay is not running yet.
    Starting(String),
    Running {
        relay: RelayHandle,
        checks: Vec<(String, FaultCheck)>,
        stopping: bool,
    },
}

/// The response of `/readyz`.
#[derive(Debug, Serialize)]
pub(crate) struct Readiness {
    pub(crate) ready: bool,
    /// Why the relay is not ready.
    pub(crate) reasons: Vec<String>,
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    details: Option<Details>,
}

/// The details in `/readyz`. The age of an event that never happened is `null`.
#[derive(Debug, Serialize)]
struct Details {
    lease: Lease,
    #[serde(rename = "loop")]
    event_loop: LastSuccess,
    read: LastSuccess,
    settle: LastSuccess,
    lanes_held: usize,
    lanes_total: usize,
    unrouted: u64,
    destinations: Vec<Destination>,
    unsettled: Vec<UnsettledJson>,
}

#[derive(Debug, Serialize)]
struct Lease {
    seconds_left: Option<f64>,
}

#[derive(Debug, Serialize)]
struct LastSuccess {
    last_success_seconds_ago: Option<f64>,
}

#[derive(Debug, Serialize)]
struct Destination {
    name: String,
    state: &'static str,
    in_flight: usize,
    last_success_seconds_ago: Option<f64>,
    outage: Option<IncidentJson>,
    failing_targets: usize,
    targets: Vec<IncidentJson>,
    concurrency_limit: usize,
    standby: bool,
}

impl Health {
    pub(crate) fn new(idle_poll: Duration) -> Self {
        Self { phase: Mutex::new(Phase::Starting("starting".to_owned())), idle_poll }
    }

    /// Records why the relay is not running yet.
    pub(crate) fn starting(&self, reason: &str) {
        *self.phase() = Phase::Starting(redact(reason));
    }

    /// Records that the relay is running, with a fault check for each destination.
    pub(crate) fn running(&self, relay: RelayHandle, checks: Vec<(String, FaultCheck)>) {
        *self.phase() = Phase::Running { relay, checks, stopping: false };
    }

    /// Records that shutdown has begun.
    pub(crate) fn stopping(&self) {
        if let Phase::Running { stopping, .. } = &mut *self.phase() {
            *stopping = true;
        }
    }

    /// Whether the relay is starting or its event loop is running. Otherwise a restart may help.
    pub(crate) fn is_alive(&self) -> bool {
        match &*self.phase() {
            Phase::Starting(_) => true,
            // The age is `None` before the first iteration and after the last.
            Phase::Running { relay, .. } => relay.snapshot().last_turn.is_none_or(|ago| ago < STUCK_TIMEOUT),
        }
    }

    /// Whether the relay can publish, and the reasons if it cannot.
    pub(crate) fn readiness(&self) -> Readiness {
        let phase = self.phase();
        let (snapshot, checks, stopping) = match &*phase {
            Phase::Starting(reason) => {
                return Readiness { ready: false, reasons: vec![reason.clone()], details: None };
            }
            Phase::Running { relay, checks, stopping } => (relay.snapshot(), checks, *stopping),
        };
        let mut reasons = reasons(&snapshot, self.idle_poll);
        if stopping {
            reasons.push("stopping".to_owned());
        }
        for (name, check) in checks {
            reasons.extend(check().map(|fault| format!("destination {name}: {}", redact(&fault))));
        }
        Readiness { ready: reasons.is_empty(), reasons, details: Some(Details::new(&snapshot)) }
    }

    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reasons why a relay is not ready.
fn reasons(snapshot: &Snapshot, idle_poll: Duration) -> Vec<String> {
    let mut reasons = Vec::new();
    if snapshot.last_turn.is_none_or(|ago| ago > 2 * MAX_ITERATION_INTERVAL) {
        reasons.push("the relay's event loop is not running".to_owned());
    }
    if snapshot.lease_left.is_none() {
        reasons.push("no lease: the database did not respond in time".to_owned());
    }
    // A busy relay may stop reading, so only an idle one is checked.
    let in_flight: usize = snapshot.destinations.iter().map(|destination| destination.in_flight).sum();
    let is_idle = snapshot.queued + snapshot.unsettled + in_flight == 0;
    let max_read_age = 2 * idle_poll.max(MAX_ITERATION_INTERVAL);
    if snapshot.lanes_held > 0 && is_idle && snapshot.last_read.is_none_or(|ago| ago > max_read_age) {
        reasons.push("no successful read for two poll intervals".to_owned());
    }
    if !snapshot.ready {
        reasons.extend(snapshot.store_error.as_deref().map(redact));
    }
    for destination in &snapshot.destinations {
        if matches!(destination.state, DestinationState::Unavailable { .. }) {
            let outage =
                snapshot.report.destination(&destination.name).and_then(|report| report.outage.as_ref());
            let state =
                outage.map_or_else(|| "unavailable".to_owned(), |outage| incident(outage).to_string());
            reasons.push(redact(&format!("destination {} is {state}", destination.name)));
        }
    }
    reasons
}

fn incident(outage: &Outage) -> Incident {
    Incident::new(outage, Duration::ZERO, SystemClock.now())
}

impl Details {
    fn new(snapshot: &Snapshot) -> Self {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_millis() as f64 / 1_000.0);
        let last = |ago| LastSuccess { last_success_seconds_ago: seconds(ago) };
        let destinations = snapshot.destinations.iter().map(|destination| {
            let report = snapshot.report.destination(&destination.name).cloned().unwrap_or_default();
            Destination {
                name: destination.name.clone(),
                state: destination.state.as_str(),
                in_flight: destination.in_flight,
                last_success_seconds_ago: seconds(destination.last_success),
                outage: report.outage.map(|outage| IncidentJson::new(&incident(&outage))),
                failing_targets: report.failing_targets,
                targets: report
                    .targets
                    .iter()
                    .map(|it| IncidentJson::named(&it.name, &incident(&it.outage)))
                    .collect(),
                concurrency_limit: report.concurrency,
                standby: report.reach == Reach::Unreachable,
            }
        });
        Self {
            lease: Lease { seconds_left: seconds(snapshot.lease_left) },
            event_loop: last(snapshot.last_turn),
            read: last(snapshot.last_read),
            settle: last(snapshot.last_settle),
            lanes_held: snapshot.lanes_held,
            lanes_total: snapshot.lanes_total,
            unrouted: snapshot.unrouted,
            destinations: destinations.collect(),
            unsettled: snapshot.report.unsettled.iter().map(UnsettledJson::new).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use async_trait::async_trait;
    use posthaste::{
        BeginAttempt, Error, LeaseRequest, Leases, MemoryStore, Page, PublishError, ReadRequest, Relay,
        RelayId, SettleReport, SettleRequest, Store, UpkeepReport, UpkeepRequest, publish_fn,
    };
    use tokio::time::Instant;

    use super::*;

    /// A store whose reads can be made to hang.
    struct HangingStore {
        store: MemoryStore,
        reads_hang: AtomicBool,
    }

    #[async_trait]
    impl Store for HangingStore {
        async fn lease(&self, request: &LeaseRequest) -> Result<Leases, Error> {
            self.store.lease(request).await
        }

        async fn leave(&self, relay: RelayId) -> Result<(), Error> {
            self.store.leave(relay).await
        }

        async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
            if self.reads_hang.load(Ordering::SeqCst) {
                std::future::pending::<()>().await;
            }
            self.store.read(request).await
        }

        async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
            self.store.begin_attempt(attempt).await
        }

        async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
            self.store.settle(request).await
        }

        async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
            self.store.upkeep(request).await
        }

        async fn paused(&self) -> Result<Vec<String>, Error> {
            self.store.paused().await
        }

        async fn set_idle(&self, relay: RelayId, idle: bool) -> Result<(), Error> {
            self.store.set_idle(relay, idle).await
        }

        async fn rung(&self) {
            self.store.rung().await;
        }
    }

    /// Returns the time until the readiness equals `ready`.
    async fn wait_for_readiness(health: &Health, ready: bool) -> Duration {
        let started = Instant::now();
        while health.readiness().ready != ready {
            assert!(started.elapsed() < Duration::from_secs(100), "{:?}", health.readiness());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        started.elapsed()
    }

    /// Makes reads hang or aborts the event loop. Requires a paused clock.
    async fn readiness_after_fault(hang_reads: bool) -> Readiness {
        let store = Arc::new(HangingStore { store: MemoryStore::new(4), reads_hang: AtomicBool::new(false) });
        let publisher = publish_fn(async |_| Ok::<_, PublishError>(()));
        let relay = Relay::builder(store.clone()).publisher(publisher).build().unwrap();
        let health = Health::new(Duration::from_millis(400));
        assert!(!health.readiness().ready, "the relay has not started");
        health.running(relay.handle(), Vec::new());
        let task = tokio::spawn(relay.run_until(std::future::pending()));
        wait_for_readiness(&health, true).await;
        if hang_reads {
            store.reads_hang.store(true, Ordering::SeqCst);
        } else {
            task.abort();
        }
        let elapsed = wait_for_readiness(&health, false).await;
        // Readiness is polled every 10 ms.
        assert!(elapsed <= 2 * MAX_ITERATION_INTERVAL + Duration::from_millis(20), "{elapsed:?}");
        // The last read may slightly precede the last iteration, and is then reported as overdue first.
        tokio::time::sleep(Duration::from_millis(10)).await;
        health.readiness()
    }

    #[tokio::test(start_paused = true)]
    async fn a_relay_whose_reads_hang_is_unready_within_two_intervals() {
        assert_eq!(readiness_after_fault(true).await.reasons, ["no successful read for two poll intervals"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_relay_whose_loop_was_killed_is_unready_within_two_intervals() {
        assert_eq!(readiness_after_fault(false).await.reasons[0], "the relay's event loop is not running");
    }
}
