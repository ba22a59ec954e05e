//! The relays of a run.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{
    Destination, PublishError, Relay, RelayBuilder, RelayHandle, Retain, RetryPolicy, Route, Store, Summary,
    publish_fn,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::degraded::{BACKLOG_TYPE, DEGRADED, DELAY};
use crate::error::join_all;
use crate::generator::EVENT_TYPE;
use crate::recorder::Recorder;
use crate::trial::Trial;
use crate::{Degraded, Error, PUBLISH_TIMEOUT};

const HEALTHY: &str = "healthy";

/// Relays that are ready to start, each with its own connections.
pub(crate) struct Relays {
    relays: Vec<Relay>,
    expected_retries: u64,
}

impl Relays {
    pub(crate) fn new(trial: &Trial<'_>, recorder: &Arc<Recorder>) -> Result<Self, Error> {
        Self::with(trial, |builder| connect(builder, trial.load().degraded, recorder.clone()))
    }

    /// Relays that deliver each message to all of these destinations.
    pub(crate) fn to_each(
        trial: &Trial<'_>,
        destinations: &[(String, Arc<Recorder>)],
    ) -> Result<Self, Error> {
        Self::with(trial, |builder| {
            let builder = builder.route_by(Route::to_each(destinations.iter().map(|(name, _)| name)));
            let destinations =
                destinations.iter().map(|(name, recorder)| Destination::new(name, recorder.clone()));
            destinations.fold(builder, RelayBuilder::destination)
        })
    }

    fn with(trial: &Trial<'_>, connect: impl Fn(RelayBuilder) -> RelayBuilder) -> Result<Self, Error> {
        let load = trial.load();
        let relays = (0..load.relays.get()).map(|_| Ok(connect(builder(trial)?).build()?));
        let relays = relays.collect::<Result<_, Error>>()?;
        Ok(Self { relays, expected_retries: load.degraded.map_or(0, |case| case.retries(load.messages())) })
    }

    /// Runs the relays until no message is due.
    pub(crate) async fn drain(self) -> Result<(), Error> {
        finish(self.relays.into_iter().map(Relay::drain).collect(), self.expected_retries).await
    }

    /// Runs the relays during `work`, and then lets them settle what they have published.
    pub(crate) async fn run_during<T>(
        self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let handles: Vec<_> = self.relays.iter().map(Relay::handle).collect();
        let running = self.relays.into_iter().map(|relay| relay.run_until(std::future::pending())).collect();
        let work = async {
            let result = work.await?;
            handles.iter().for_each(RelayHandle::stop);
            Ok(result)
        };
        Ok(tokio::try_join!(work, finish(running, self.expected_retries))?.0)
    }

    /// Like [`run_during`](Self::run_during), but `work` begins only after the relays have divided the lanes.
    pub(crate) async fn start_and_run_during<T>(
        self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let handles: Vec<_> = self.relays.iter().map(Relay::handle).collect();
        self.run_during(async {
            while !have_started(&handles) {
                sleep(Duration::from_millis(10)).await;
            }
            work.await
        })
        .await
    }
}

/// Whether every lane is held, and no relay holds more than its share.
fn have_started(relays: &[RelayHandle]) -> bool {
    let snapshots: Vec<_> = relays.iter().map(RelayHandle::snapshot).collect();
    let held: usize = snapshots.iter().map(|relay| relay.lanes_held).sum();
    snapshots.iter().all(|relay| {
        relay.ready && held == relay.lanes_total && relay.lanes_held <= held.div_ceil(relays.len())
    })
}

fn connect(builder: RelayBuilder, degraded: Option<Degraded>, recorder: Arc<Recorder>) -> RelayBuilder {
    let route = |builder: RelayBuilder, second| {
        let builder = builder.destination(Destination::new(HEALTHY, recorder.clone())).destination(second);
        builder.route(EVENT_TYPE, HEALTHY).route(BACKLOG_TYPE, DEGRADED)
    };
    let outage = |_| async { Err::<(), _>(PublishError::unavailable("outage injected by the benchmark")) };
    match degraded {
        Some(Degraded::Paused) => route(builder, Destination::new(DEGRADED, recorder.clone())),
        Some(Degraded::Unavailable) => route(builder, Destination::new(DEGRADED, publish_fn(outage))),
        Some(Degraded::Failing) => builder.publisher(recorder).retry(RetryPolicy::fixed(DELAY)),
        _ => builder.publisher(recorder),
    }
}

fn builder(trial: &Trial<'_>) -> Result<RelayBuilder, Error> {
    let load = trial.load();
    let store: Arc<dyn Store> = trial.backend.store()?;
    let mut builder = Relay::recommended(store)
        .name("bench")
        .publish_timeout(PUBLISH_TIMEOUT * 2)
        .max_in_flight(load.in_flight.get())
        .retain(if load.delete { Retain::DeleteOnSettle } else { Retain::Forever });
    // If the lease expired on a saturated machine, the repeated publishes would invalidate the run.
    if trial.settings.destination.is_some() && load.relays.get() == 1 {
        builder = builder.lease(Duration::from_mins(2));
    }
    if let Some(interval) = trial.settings.poll_interval {
        builder = builder.poll_interval(interval);
    }
    if let Some(outcomes) = load.settle_batch {
        builder = builder.settle_batch(outcomes.get());
    }
    Ok(builder)
}

async fn finish(
    running: JoinSet<Result<Summary, posthaste::Error>>,
    expected_retries: u64,
) -> Result<(), Error> {
    let summaries = join_all(running).await?;
    if summaries.iter().any(|summary| summary.stale + summary.dead + summary.abandoned > 0)
        || summaries.iter().map(|summary| summary.retried).sum::<u64>() != expected_retries
    {
        return Err(Error::failed(format!(
            "the results are invalid because publishes failed: {summaries:?}"
        )));
    }
    Ok(())
}
