//! Runs the parts of a relay, and builds them again when their premise no longer holds.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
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
use crate::error::Error;
use crate::internal::backend;
use crate::store::RelayId;

/// The longest time between two attempts to build the parts.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs a relay. A future is compiled in each crate that polls it, so this one is boxed to compile it here, once.
#[inline(never)]
pub(super) fn run(
    blueprint: Arc<Blueprint>,
    handle: RelayHandle,
    goal: Goal,
) -> BoxFuture<'static, Result<Summary, Error>> {
    Box::pin(async move {
        // A relay that requires no branch learns of existing ones from its first poll for pauses, before it publishes.
        let mut needs_parts = !blueprint.required_branches().is_empty();
        loop {
            if needs_parts && !build_parts(&blueprint, &handle, goal).await? {
                return Ok(handle.summary());
            }
            let parts = handle.parts();
            let mut watch = StrandedWatch::new(&*blueprint.store, &parts, &handle);
            let span = parts[0].span();
            log_warnings(&parts).instrument(span.clone()).await;
            let relay = parts[0].role.premise.relay_id();
            if let Some(name) = parts[0].role.premise.only_branch() {
                span.in_scope(|| {
                    tracing::warn!(
                        "this relay has no routes, so new messages go only to the branch of {name}"
                    );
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
            needs_parts = true;
        }
    })
}

/// Waits until the relay can run, and gives the handle its parts. Returns `false` if the relay was stopped meanwhile, or has
/// nothing to do.
async fn build_parts(blueprint: &Arc<Blueprint>, handle: &RelayHandle, goal: Goal) -> Result<bool, Error> {
    let idle = handle.parts().swap_remove(0);
    let mut announcement = Announcement::new(&*blueprint.store, &blueprint.settings.name);
    let building = async {
        loop {
            let own = blueprint.clone();
            match store_call(async move { layout::choose(&own, goal).await }).await {
                Ok(Layout::Parts(parts)) => return Ok(parts),
                Ok(Layout::Wait(Wait::ForOperator(reason))) if goal != Goal::UntilStopped => {
                    return Err(Error::invalid_input(reason));
                }
                Ok(Layout::Wait(wait)) => {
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
            tokio::time::sleep(MAX_RETRY_DELAY.min(blueprint.settings.lease / 10)).await;
        }
    };
    let mut stop = idle.stop_requests();
    let parts = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop != Stop::No) => Ok(Vec::new()),
        parts = building.instrument(idle.span()) => parts,
    };
    handle.set_wait(None);
    announcement.withdraw().await;
    let parts = parts?;
    if parts.is_empty() {
        return Ok(false);
    }
    handle.replace(parts);
    Ok(true)
}

/// Lets the stores warn about their setup, unless the relay is stopped first.
async fn log_warnings(parts: &[Arc<Shared>]) {
    let stores: Vec<_> = parts.iter().filter_map(|part| backend::of_store(&*part.store)).collect();
    let logging = join_all(stores.iter().map(|store| store.log_warnings()));
    let mut stop = parts[0].stop_requests();
    tokio::select! {
        biased;
        _ = logging => {}
        _ = stop.wait_for(|stop| *stop != Stop::No) => {}
    }
}

fn log_wait(wait: &Wait) {
    match wait {
        Wait::ForOtherRelays => tracing::info!("waiting while relays with routes take the outbox's messages"),
        Wait::ForOperator(reason) => tracing::warn!("this relay publishes nothing for now: {reason}"),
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
