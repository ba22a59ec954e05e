//! Turns the engine's notices into log lines, counters and observer events.

use std::time::Duration;

use tokio::time::Instant;

use super::shared::Shared;
use crate::relay::engine::protocol::{Attempt, Notice};
use crate::relay::events::Event;

/// A lasting condition is logged at most this often.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Reporter {
    backpressure_logged: Option<Instant>,
    saturation_logged: Option<Instant>,
}

impl Reporter {
    pub(super) fn report(&mut self, shared: &Shared, notice: &Notice) {
        let (name, counters) = (|to: usize| &*shared.config.destinations[to].name, &shared.counters);
        let event = match *notice {
            Notice::LanesAcquired { lanes, from_expired } => {
                tracing::info!(lanes, from_expired, "lanes acquired");
                Event::LanesTaken { lanes, from_expired }
            }
            Notice::LanesReleased(lanes) => {
                tracing::info!(lanes, "lanes released");
                Event::LanesGivenBack { lanes }
            }
            Notice::LanesLost(lanes) => {
                counters.lanes_lost.add(lanes);
                tracing::warn!(lanes, "the lease expired, and another relay took over lanes");
                Event::LanesLost { lanes }
            }
            Notice::LeaseExpired => {
                counters.leases_expired.add(1);
                tracing::warn!("the lease expired; publishing is suspended until it is renewed");
                Event::LeaseLapsed
            }
            Notice::PauseChanged { to, paused } => {
                let verb = if paused { "paused" } else { "resumed" };
                return tracing::info!(destination = name(to), "destination {verb} by an operator");
            }
            Notice::CircuitOpened { to, pause, ref error } => {
                let (destination, reason) = (name(to), error.reason());
                tracing::warn!(
                    destination,
                    ?pause,
                    reason,
                    "the destination is unavailable; retrying after a backoff"
                );
                Event::Paused { destination, pause, reason }
            }
            Notice::CircuitClosed(to) => {
                tracing::info!(destination = name(to), "the destination has recovered");
                Event::Resumed { destination: name(to) }
            }
            Notice::Admitted { records, took } => {
                tracing::debug!(records, "read");
                Event::Read { records, took }
            }
            Notice::Retried { attempt: Attempt { to, ref record, .. }, ref error, after, attempts } => {
                counters.retried.add(1);
                let (id, event_type, reason) = (record.id, &record.event_type, error.reason());
                if attempts > record.attempts {
                    tracing::warn!(%id, event_type, attempts, ?after, reason, "publishing failed; trying again later");
                } else if may_repeat(&mut self.backpressure_logged) {
                    tracing::warn!(%id, event_type, reason, "the destination is refusing messages; retrying without counting attempts");
                }
                Event::Retried { destination: name(to), record, error, after }
            }
            Notice::DeadLettered { attempt: Attempt { to, ref record, .. }, ref error, attempts } => {
                counters.dead.add(1);
                let (id, event_type, reason) = (record.id, &record.event_type, error.reason());
                tracing::error!(%id, event_type, attempts, reason, "message dead-lettered");
                Event::Died { destination: name(to), record, error }
            }
            Notice::Stale(to) => return counters.stale[to].add(1),
            Notice::Saturated => {
                if may_repeat(&mut self.saturation_logged) {
                    let limit = shared.config.settings.limits.deferred_keys;
                    tracing::warn!(
                        limit,
                        "too many keys are waiting; newer keyed messages in their lanes wait too"
                    );
                }
                return;
            }
        };
        shared.hooks.tell(&event);
    }
}

fn may_repeat(logged: &mut Option<Instant>) -> bool {
    let is_due = logged.is_none_or(|at| at.elapsed() >= REPEAT_INTERVAL);
    if is_due {
        *logged = Some(Instant::now());
    }
    is_due
}
