//! Turns the broker's refusals into retries that cost no attempt.
//!
//! A nacked message still reaches every other queue that its routing key is bound to, so retries must be rationed
//! (`gates.rs`). An unroutable message reaches no queue and is always sent, but only a grace period is free (`grace.rs`).

mod gates;
mod pacer;

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::{Clock, PublishError, Record, SystemClock};
use posthaste_connect::GracePeriods;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::gates::{Admission, Gates, Ticket};
use self::pacer::Pacer;
use crate::failure::{NACKED, NOT_CONFIRMED, UNROUTABLE};

/// The longest that a publish waits at a gate. It occupies one of the relay's slots meanwhile.
const MAX_WAIT: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Backpressure {
    hasher: RandomState,
    max_wait: Duration,
    state: Mutex<State>,
    ticket_returned: Notify,
}

struct State {
    gates: Gates,
    grace: GracePeriods,
    pacer: Pacer,
    next_warning: Instant,
}

/// Permission to send one message.
pub(crate) struct Permit<'a> {
    owner: &'a Backpressure,
    key: u64,
    ticket: Option<Ticket>,
}

impl Backpressure {
    pub(crate) fn new(unroutable_grace: Duration, publish_timeout: Duration) -> Self {
        let (now, hasher) = (Instant::now(), RandomState::new());
        let state = Mutex::new(State {
            gates: Gates::new(now),
            grace: GracePeriods::new(unroutable_grace, now),
            pacer: Pacer::new(now),
            next_warning: now,
        });
        Self { hasher, max_wait: MAX_WAIT.min(publish_timeout / 4), state, ticket_returned: Notify::new() }
    }

    /// Waits briefly for permission to send with this routing key, or refuses with the time to retry.
    pub(crate) async fn admit(&self, routing_key: &str) -> Result<Permit<'_>, PublishError> {
        let (key, deadline) = (self.hasher.hash_one(routing_key), Instant::now() + self.max_wait);
        loop {
            let (returned, now) = (self.ticket_returned.notified(), Instant::now());
            let admission = self.state().gates.admit(key, now, deadline);
            match admission {
                Admission::Send(ticket) => return Ok(Permit { owner: self, key, ticket }),
                Admission::SendAt(time, ticket) => {
                    let permit = Permit { owner: self, key, ticket: Some(ticket) };
                    tokio::time::sleep_until(time).await;
                    return Ok(permit);
                }
                Admission::Wait => drop(timeout_at(deadline, returned).await),
                Admission::Refuse(delay, reason) => {
                    return Err(PublishError::backpressure(self.state().pacer.schedule(delay, now), reason));
                }
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit<'_> {
    /// Records the broker's answer and returns the result for the relay.
    pub(crate) fn complete(
        &self,
        record: &Record,
        answer: Result<(), PublishError>,
    ) -> Result<(), PublishError> {
        let (mut state, now) = (self.owner.state(), Instant::now());
        let Err(error) = answer else {
            state.gates.accepted(self.key, self.ticket, now);
            state.grace.routed(self.key, record.id);
            return Ok(());
        };
        let error = if let Some(reason) = [NACKED, NOT_CONFIRMED].into_iter().find(|it| *it == error.reason())
        {
            let delay = state.gates.refused(self.key, self.ticket, reason, now);
            PublishError::backpressure(state.pacer.schedule(delay, now), reason)
        } else if error.reason() == UNROUTABLE {
            // The queue that was full may have been deleted.
            state.gates.accepted(self.key, self.ticket, now);
            let age = SystemClock.now().duration_since(record.enqueued_at).ok();
            let delay = state.grace.returned(self.key, record.id, age, now).ok_or(error)?;
            PublishError::within_grace_period(state.pacer.schedule(delay, now), UNROUTABLE)
        } else {
            return Err(error);
        };
        if now >= state.next_warning {
            state.next_warning = now + WARNING_INTERVAL;
            drop(state);
            let (event_type, reason) = (&record.event_type, error.reason());
            tracing::warn!(
                event_type,
                reason,
                "RabbitMQ is refusing messages; check its queues and bindings"
            );
        }
        Err(error)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.owner.state().gates.release(self.key, ticket);
            self.owner.ticket_returned.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use posthaste::RetryPolicy;
    use posthaste_testkit::record;
    use tokio::time::{sleep, timeout};

    use super::*;

    const GRACE: Duration = Duration::from_mins(15);

    fn backpressure() -> Backpressure {
        Backpressure::new(GRACE, Duration::from_secs(8))
    }

    /// Retries 200 messages, as a relay would, into a queue that has taken at most `capacity(seconds)` messages.
    /// Returns the number of nacks, each of which is a copy in sibling queues, and the seconds taken.
    async fn deliver(routing_keys: usize, capacity: fn(u64) -> u64) -> (u32, u64) {
        let (backpressure, start) = (backpressure(), Instant::now());
        let (acks, nacks) = (Cell::new(0), Cell::new(0));
        let publish = async |key: usize| {
            let permit = backpressure.admit(&key.to_string()).await?;
            sleep(Duration::from_millis(2)).await;
            if acks.get() < capacity(start.elapsed().as_secs()) {
                acks.set(acks.get() + 1);
                return permit.complete(&record("r"), Ok(()));
            }
            nacks.set(nacks.get() + 1);
            permit.complete(&record("r"), Err(PublishError::failed(NACKED)))
        };
        join_all((0..200).map(async |n| {
            while let Err(error) = publish(n % routing_keys).await {
                sleep(error.uncounted_retry(&RetryPolicy::default().max_attempts(1)).unwrap()).await;
            }
        }))
        .await;
        (nacks.get(), start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_is_probed_rarely_and_refilled_promptly() {
        let (nacks, seconds) = deliver(1, |seconds| if seconds < 60 { 0 } else { 200 }).await;
        assert!(nacks <= 200 + 20 && seconds <= 70, "{nacks} nacks, {seconds} s");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_consumer_does_not_cause_repeated_bursts() {
        let (nacks, seconds) = deliver(1, |seconds| seconds * 20).await;
        assert!(nacks <= 200 + 100 && seconds <= 15, "{nacks} nacks, {seconds} s");
    }

    #[tokio::test(start_paused = true)]
    async fn many_routing_keys_share_the_probe_rate() {
        let (nacks, seconds) = deliver(200, |seconds| if seconds < 60 { 0 } else { 200 }).await;
        assert!(nacks <= 200 + 600 && seconds <= 95, "{nacks} nacks, {seconds} s");
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_probe_makes_way_for_the_next_and_other_keys_pass() {
        let backpressure = backpressure();
        let nack = Err(PublishError::failed(NACKED));
        backpressure.admit("full").await.unwrap().complete(&record("r"), nack).unwrap_err();
        assert!(timeout(Duration::from_millis(1), backpressure.admit("full")).await.is_err());
        sleep(Duration::from_secs(1)).await;
        let _probe = backpressure.admit("full").await.unwrap();
        assert!(backpressure.admit("full").await.is_err());
        assert!(backpressure.admit("other").await.is_ok());
    }
}
