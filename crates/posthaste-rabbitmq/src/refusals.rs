//! Classifies the broker's refusals for the relay: their scope, and whether they count as attempts.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::{Clock, FailureClass, FailureScope, PublishError, Record, SystemClock};
use posthaste_connect::GracePeriods;
use tokio::time::Instant;

use crate::failure::{NACKED, NOT_CONFIRMED, UNROUTABLE};

const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Refusals {
    hasher: RandomState,
    unroutable: Mutex<GracePeriods>,
}

impl Refusals {
    pub(crate) fn new(unroutable_grace: Duration) -> Self {
        Self {
            hasher: RandomState::new(),
            unroutable: Mutex::new(GracePeriods::new(unroutable_grace, Instant::now())),
        }
    }

    /// Converts the result of a publish into the result for the relay.
    pub(crate) fn classify(
        &self,
        record: &Record,
        routing_key: &str,
        result: Result<(), PublishError>,
    ) -> Result<(), PublishError> {
        let key = self.hasher.hash_one(routing_key);
        let Err(error) = result else {
            self.unroutable().routed(key, record.id);
            return Ok(());
        };
        Err(match error.reason() {
            // The routing key's other queues get a copy at every attempt, so the relay must probe sparingly.
            reason @ (NACKED | NOT_CONFIRMED) => {
                PublishError::backpressure(MIN_RETRY_DELAY, reason.to_owned())
                    .with_scope(FailureScope::Target)
            }
            UNROUTABLE => {
                let age = SystemClock.now().duration_since(record.enqueued_at).ok();
                let delay = self.unroutable().returned(key, record.id, age, Instant::now()).ok_or(error)?;
                PublishError::within_grace_period(delay, UNROUTABLE).with_scope(FailureScope::Unknown)
            }
            // A missing permission or an internal error can affect every message alike.
            _ if error.class() == FailureClass::Failed => error.with_scope(FailureScope::Unknown),
            _ => error,
        })
    }

    fn unroutable(&self) -> MutexGuard<'_, GracePeriods> {
        self.unroutable.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use posthaste::{MemoryStore, Message, Publisher, Relay, RetryPolicy, async_trait};
    use posthaste_testkit::VirtualClock;
    use tokio::time::sleep;

    use super::*;

    /// A queue that accepts at most `capacity(seconds)` messages in total.
    struct Queue {
        refusals: Refusals,
        capacity: fn(u64) -> u64,
        start: Instant,
        acks: AtomicU64,
        nacks: AtomicU64,
    }

    #[async_trait]
    impl Publisher for Queue {
        async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
            sleep(Duration::from_millis(2)).await;
            let has_capacity = self.acks.load(Relaxed) < (self.capacity)(self.start.elapsed().as_secs());
            if has_capacity { &self.acks } else { &self.nacks }.fetch_add(1, Relaxed);
            let result = if has_capacity { Ok(()) } else { Err(PublishError::failed(NACKED)) };
            self.refusals.classify(&record, &record.event_type, result)
        }

        fn target(&self, record: &Record) -> Option<String> {
            Some(record.event_type.clone())
        }

        fn latency_limit(&self) -> Option<Duration> {
            Some(Duration::from_secs(8))
        }
    }

    /// Relays 200 messages. Returns the number of nacks, each of which is a copy in sibling queues, and the seconds taken.
    async fn deliver(routing_keys: usize, capacity: fn(u64) -> u64) -> (u64, u64) {
        let store = MemoryStore::new(4).with_clock(VirtualClock::start());
        let mut transaction = store.begin();
        for n in 0..200 {
            transaction.enqueue(&Message::new((n % routing_keys).to_string()).aggregate("thing", n)).unwrap();
        }
        transaction.commit();
        let (refusals, start) = (Refusals::new(Duration::ZERO), Instant::now());
        let queue = Arc::new(Queue { refusals, capacity, start, acks: 0.into(), nacks: 0.into() });
        let relay = Relay::builder(Arc::new(store))
            .publisher(queue.clone())
            .retry(RetryPolicy::default().max_attempts(1));
        let run = relay.build().unwrap().run_until(async {
            while queue.acks.load(Relaxed) < 200 && start.elapsed() < Duration::from_mins(10) {
                sleep(Duration::from_millis(100)).await;
            }
        });
        assert_eq!(run.await.unwrap().dead, 0);
        (queue.nacks.load(Relaxed), start.elapsed().as_secs())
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
}
