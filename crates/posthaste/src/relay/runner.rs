//! Runs the parts of a relay, and builds them again when their premise no longer holds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all, try_join};
use tracing::Instrument;

use super::announcement::Announcement;
use super::blueprint::Blueprint;
use super::cleanup::{clean_before_exit, expire_copies};
use super::driver::{self, Shared, Stop, is_fatal, store_call};
use super::engine::protocol::Goal;
use super::handle::RelayHandle;
use super::layout::{self, Layout};
use super::premise::Premise;
use super::snapshot::{Summary, Wait};
use super::stranded::StrandedWatch;
use crate::common::error::{Error, ErrorKind};
use crate::common::escape::printable;
use crate::ops::tables::marked;
use crate::stores::requests::RelayId;

/// The longest time between two attempts to build the parts.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A waiting relay must write its row more often than `status` forgets it.
const MAX_GROUP_RETRY_DELAY: Duration = Duration::from_secs(10);
const DIFFERENCE: &str = "because its routes or destinations differ";

/// Runs a relay. A future is compiled in each crate that polls it, so this one is boxed to compile it here, once.
#[inline(never)]
pub(super) fn run(
    blueprint: Arc<Blueprint>,
    handle: RelayHandle,
    goal: Goal,
) -> BoxFuture<'static, Result<Summary, Error>> {
    Box::pin(async move {
        let mut needs_parts =
            !blueprint.required_branches().is_empty() || sees_branches_or_conflict(&handle.parts()[0]).await;
        let mut has_started = false;
        loop {
            if needs_parts && !build_parts(&blueprint, &handle, goal, has_started).await? {
                return Ok(handle.summary());
            }
            let parts = handle.parts();
            let mut watch = StrandedWatch::new(&*blueprint.store, &parts, &handle);
            let span = parts[0].span();
            log_warnings(&parts).instrument(span.clone()).await;
            let relay = RelayId::random();
            if let Some(name) = parts[0].role.premise.publisher_name() {
                span.in_scope(|| {
                    tracing::warn!("this relay has no routes, so new messages go only to {name}");
                });
            }
            tokio::select! {
                biased;
                result = run_parts(&parts, relay, goal) => result?,
                never = watch.run().instrument(span.clone()) => match never {},
                never = expire_copies(&blueprint, &parts).instrument(span.clone()) => match never {},
            }
            if handle.is_stopping() {
                return Ok(handle.summary());
            }
            if !parts[0].role.premise.is_outdated() {
                // A short run can end before the first check does.
                watch.check().instrument(span.clone()).await;
                clean_before_exit(&blueprint, &parts, relay, handle.summary().published)
                    .instrument(span)
                    .await;
                return Ok(handle.summary());
            }
            span.in_scope(|| tracing::info!("starting again with the outbox's current branches and relays"));
            handle.replace(vec![blueprint.direct(Premise::default())]);
            // Two rivals that start at once can both give way. Different pauses let one of them go first.
            let pause = retry_delay(&blueprint).mul_f64(parts[0].random().f64() / 4.0);
            unless_stopped(&handle.parts()[0], tokio::time::sleep(pause)).await;
            needs_parts = true;
            has_started |= parts[0].role.premise.has_held();
        }
    })
}

/// Whether the relay must choose its layout before it takes a lease. After an error here, its first poll for pauses finds out,
/// before it publishes.
async fn sees_branches_or_conflict(part: &Shared) -> bool {
    let store = part.store.clone();
    let setup = part.config.setup.clone();
    let check = store_call(async move {
        // The two queries may each have to open a connection.
        let (paused, peers) = try_join(store.paused(), store.live_reports()).await?;
        Ok(!marked(&paused).is_empty() || setup.has_conflict(&peers))
    });
    matches!(unless_stopped(part, check).await, Some(Ok(true)))
}

/// Waits until the relay can run, and gives the handle its parts. Returns `false` if the relay was stopped meanwhile.
///
/// Only a relay that has started waits for an operator. One that is starting fails, so that its deployment does too.
async fn build_parts(
    blueprint: &Arc<Blueprint>,
    handle: &RelayHandle,
    goal: Goal,
    mut has_started: bool,
) -> Result<bool, Error> {
    let idle = handle.parts().swap_remove(0);
    let mut announcement = Announcement::new(&*blueprint.store, &blueprint.settings.name);
    let is_job = blueprint.is_job || goal != Goal::UntilStopped;
    let building = async {
        loop {
            let own = blueprint.clone();
            match store_call(async move { layout::choose(&own).await }).await {
                Ok(Layout::Parts(parts)) => return Ok(parts),
                Ok(Layout::Wait(wait)) if is_job => return Err(refuse_to_wait(wait)),
                Ok(Layout::Wait(wait @ Wait::ForOperator(_))) if !has_started => {
                    return Err(refuse_to_wait(wait));
                }
                Ok(Layout::Wait(wait)) => {
                    has_started = true;
                    announcement.refresh().await;
                    if handle.set_wait(Some(wait.clone())) {
                        log_wait(&wait);
                    }
                }
                Err(error) if is_fatal(&error) => return Err(error),
                Err(error) => {
                    handle.set_wait(None);
                    idle.store_failed("lease", &error);
                }
            }
            tokio::time::sleep(retry_delay(blueprint)).await;
        }
    };
    let parts = unless_stopped(&idle, building.instrument(idle.span())).await;
    handle.set_wait(None);
    announcement.withdraw().await;

    let Some(parts) = parts.transpose()? else { return Ok(false) };
    handle.replace(parts);
    Ok(true)
}

/// The time between two attempts to build the parts. In a group it follows `idle_poll`, which grows with the number of outboxes.
fn retry_delay(blueprint: &Blueprint) -> Duration {
    let delay = MAX_RETRY_DELAY.min(blueprint.settings.lease / 10);
    match blueprint.group {
        Some(_) => blueprint.settings.idle_poll.clamp(delay, MAX_GROUP_RETRY_DELAY),
        None => delay,
    }
}

/// Runs `work`, unless the relay is stopped first.
async fn unless_stopped<T>(part: &Shared, work: impl Future<Output = T>) -> Option<T> {
    let mut stop = part.stop_requests();
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop != Stop::No) => None,
        result = work => Some(result),
    }
}

/// Lets the stores warn about their setup.
async fn log_warnings(parts: &[Arc<Shared>]) {
    let stores: Vec<_> = parts.iter().map(|part| part.store.backend()).collect();
    unless_stopped(&parts[0], join_all(stores.iter().map(|store| store.log_warnings()))).await;
}

fn log_wait(wait: &Wait) {
    match wait {
        Wait::ForRelay(name) => {
            tracing::warn!("waiting until the relay {} has stopped, {DIFFERENCE}", printable(name));
        }
        Wait::ForOperator(reason) => tracing::warn!("this relay publishes nothing for now: {reason}"),
    }
}

fn refuse_to_wait(wait: Wait) -> Error {
    match wait {
        Wait::ForRelay(name) => {
            let problem = format!("this job cannot run beside the relay {name}, {DIFFERENCE}");
            Error::new(ErrorKind::RelayConflict, problem)
                .with_specific_fix("give it that relay's configuration, or stop that relay first")
        }
        Wait::ForOperator(reason) => Error::invalid_input(reason),
    }
}

/// Runs the parts together. The others end after the first, because it may still fill their branches. If one part cannot
/// start, all stop.
async fn run_parts(parts: &[Arc<Shared>], relay: RelayId, goal: Goal) -> Result<(), Error> {
    let premise = &parts[0].role.premise;
    let stop = |urgency| parts.iter().for_each(|part| part.request_stop(urgency));
    let run = |part: &Arc<Shared>, goal| {
        let running = driver::run(part.clone(), relay, goal);
        async { running.await.inspect_err(|_| stop(Stop::Gracefully)) }
    };
    let others = |goal| join_all(parts[1..].iter().map(move |part| run(part, goal)));
    let first = async {
        run(&parts[0], goal).await?;
        match goal {
            _ if premise.is_outdated() => stop(Stop::Gracefully),
            Goal::Drain => stop(Stop::WhenDrained),
            Goal::UntilStopped | Goal::OneRound => {}
        }
        Ok(())
    };
    let (first, others) = match goal {
        Goal::OneRound => (first.await, others(goal).await),
        Goal::UntilStopped | Goal::Drain => join(first, others(Goal::UntilStopped)).await,
    };
    others.into_iter().fold(first, Result::and)
}
