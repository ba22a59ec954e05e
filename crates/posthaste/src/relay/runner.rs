//! Runs the parts of a relay, and builds them again when the branches of its outbox change.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join, join_all};
use tracing::Instrument;

use super::blueprint::Blueprint;
use super::driver::{self, Shared, Stop, is_fatal, store_call};
use super::engine::protocol::Goal;
use super::handle::RelayHandle;
use super::snapshot::Summary;
use crate::error::Error;
use crate::store::RelayId;

/// Runs a relay. A future is compiled in each crate that polls it, so this one is boxed to compile it here, once.
#[inline(never)]
pub(super) fn run(
    blueprint: Arc<Blueprint>,
    handle: RelayHandle,
    goal: Goal,
) -> BoxFuture<'static, Result<Summary, Error>> {
    Box::pin(async move {
        // Any other relay learns of branches from its first poll for pauses, before it publishes.
        let mut needs_parts = !blueprint.required_branches().is_empty();
        loop {
            if needs_parts && !build_parts(&blueprint, &handle, goal).await? {
                return Ok(handle.summary());
            }
            let parts = handle.parts();
            run_parts(&parts, goal).await?;
            if handle.is_stopping() || !parts[0].role.is_outdated() {
                return Ok(handle.summary());
            }
            tracing::info!("the branches of the outbox are not as expected; starting again with them");
            handle.replace(vec![blueprint.direct(BTreeSet::new())]);
            needs_parts = true;
        }
    })
}

/// Waits for the database if necessary. A single publisher also waits for the branches, because it could overtake their
/// messages. Returns `false` if the relay was stopped meanwhile.
async fn build_parts(blueprint: &Arc<Blueprint>, handle: &RelayHandle, goal: Goal) -> Result<bool, Error> {
    let idle = handle.parts().swap_remove(0);
    let mut logged = Vec::new();
    let building = async {
        loop {
            let own = blueprint.clone();
            let attempt = store_call(async move {
                let problems = own.unknown_branches().await?;
                let is_blocked = own.is_single() && !problems.is_empty();
                Ok((if is_blocked { None } else { Some(own.parts().await?) }, problems))
            });
            match attempt.await {
                Ok((Some(parts), problems)) => {
                    for problem in problems {
                        tracing::warn!("{problem}");
                    }
                    return Ok(parts);
                }
                Ok((None, problems)) => {
                    let error = Error::invalid_input(problems.join("; "));
                    if goal != Goal::UntilStopped {
                        return Err(error);
                    }
                    idle.note_failure("lease", &error);
                    if problems != logged {
                        tracing::warn!("this relay publishes nothing for now: {error}");
                        logged = problems;
                    }
                }
                Err(error) if is_fatal(&error) => return Err(error),
                Err(error) => idle.store_failed("lease", &error),
            }
            tokio::time::sleep(blueprint.settings.lease / 10).await;
        }
    };
    let mut stop = idle.stop_requests();
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop != Stop::No) => Ok(false),
        parts = building.instrument(idle.span()) => {
            handle.replace(parts?);
            Ok(true)
        }
    }
}

/// The branches end after the outbox, because it may still fill them. If one part cannot start, all stop.
async fn run_parts(parts: &[Arc<Shared>], goal: Goal) -> Result<(), Error> {
    let relay = RelayId::random();
    let stop = |urgency| parts.iter().for_each(|part| part.request_stop(urgency));
    let run = |part: &Arc<Shared>, goal| {
        let running = driver::run(part.clone(), relay, goal);
        async { running.await.inspect_err(|_| stop(Stop::Gracefully)) }
    };
    let branches = |goal| join_all(parts[1..].iter().map(move |part| run(part, goal)));
    let outbox = async {
        run(&parts[0], goal).await?;
        match goal {
            _ if parts[0].role.is_outdated() => stop(Stop::Gracefully),
            Goal::Drain => stop(Stop::WhenDrained),
            Goal::UntilStopped | Goal::OneRound => {}
        }
        Ok(())
    };
    let (first, others) = match goal {
        Goal::OneRound => (outbox.await, branches(goal).await),
        Goal::UntilStopped | Goal::Drain => join(outbox, branches(Goal::UntilStopped)).await,
    };
    others.into_iter().fold(first, Result::and)
}
