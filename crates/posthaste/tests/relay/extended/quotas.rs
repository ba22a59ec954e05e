//! A destination that gives the same error for an exceeded quota and for a bad message.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use posthaste::{
    FailureHint, FailureScope, Message, MessageId, PublishError, Publisher, Record, State, async_trait,
};
use tokio::time::{Instant, sleep};

use crate::support::*;

const PERIOD: Duration = Duration::from_mins(2);

/// Accepts `rate` messages a second until `ends`, and never one of the event type `bad`. A `flaky` one fails once.
#[derive(Debug)]
struct Gateway {
    partitions: u64,
    rate: f64,
    ends: Instant,
    /// The unused part of the quota, and when it was computed.
    bucket: Mutex<(f64, Instant)>,
    seen: Mutex<HashSet<MessageId>>,
}

impl Gateway {
    fn new(partitions: u64, rate: f64, duration: Duration) -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self {
            partitions,
            rate,
            ends: now + duration,
            bucket: Mutex::new((0.0, now)),
            seen: Mutex::default(),
        })
    }

    fn take_from_quota(&self) -> bool {
        let now = Instant::now();
        let (unused, at) = &mut *self.bucket.lock().expect("no test has panicked");
        *unused = (*unused + (now - *at).as_secs_f64() * self.rate).min(self.rate * 2.0);
        *at = now;

        let is_within_quota = *unused >= 1.0;
        *unused -= f64::from(is_within_quota);
        is_within_quota || now >= self.ends
    }
}

#[async_trait]
impl Publisher for Gateway {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        sleep(millis(20)).await;
        if record.event_type == "flaky" && self.seen.lock().expect("no test has panicked").insert(record.id) {
            return Err(PublishError::failed("try again").with_scope(FailureScope::Unknown));
        }
        if record.event_type != "bad" && self.take_from_quota() {
            return Ok(());
        }
        let refusal = PublishError::failed("policy violation").with_scope(FailureScope::Unknown);
        Err(refusal.with_hint(FailureHint::Quota(PERIOD)))
    }

    fn target(&self, record: &Record) -> Option<String> {
        let key: u64 = record.aggregate.aggregate_id().parse().expect("the keys are numbers");
        Some((key % self.partitions).to_string())
    }

    fn latency_limit(&self) -> Option<Duration> {
        Some(secs(10))
    }
}

fn message(event_type: &str, key: usize) -> Message {
    Message::new(event_type).aggregate("key", key)
}

#[tokio::test(start_paused = true)]
async fn an_exceeded_quota_dead_letters_nothing_and_delivery_resumes_promptly() {
    const MESSAGES: usize = 400;
    for seed in 0..24 {
        let mut random = fastrand::Rng::with_seed(seed);
        let partitions = random.choice([1, 4, 32]).unwrap();
        let rate = random.choice([0.0, 0.1, 0.5, 5.0]).unwrap();
        let duration = secs(random.choice([40, 40, 600]).unwrap());
        let keys = random.choice([3, 50, MESSAGES]).unwrap();
        let pace = millis(random.choice([0, 100]).unwrap());

        let (store, gateway) = (database(4), Gateway::new(partitions, rate, duration));
        let _relay = start(relay(&store, &gateway));
        for number in 0..MESSAGES {
            enqueue_one(&store, message("good", number % keys));
            sleep(pace).await;
        }

        tokio::time::sleep_until(gateway.ends + secs(20)).await;
        let counts = [State::Dead, State::Processed].map(|state| count(&store, state));
        assert_eq!(counts, [0, 400], "seed {seed}, {keys} keys, {duration:?}: {gateway:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_always_refused_becomes_a_dead_letter_after_the_quota_has_ended() {
    for (partitions, duration) in [(1, secs(0)), (32, secs(0)), (4, secs(40))] {
        let (store, gateway) = (database(4), Gateway::new(partitions, 5.0, duration));
        let _relay = start(relay(&store, &gateway));
        enqueue_one(&store, message("bad", 1_000));
        enqueue_many(&store, 300, |key| message("good", key));

        within(duration + PERIOD + secs(60), store.until(|store| count(store, State::Dead) == 1)).await;
        assert_eq!(count(&store, State::Processed), 300);
    }
}

#[tokio::test(start_paused = true)]
async fn retries_after_other_errors_do_not_extend_the_period() {
    let (store, gateway) = (database(4), Gateway::new(4, 5.0, Duration::ZERO));
    let _relay = start(relay(&store, &gateway));
    enqueue_one(&store, message("bad", 1_000));
    for key in 0..40 {
        enqueue_one(&store, message("flaky", key));
        pass(secs(5)).await;
    }
    assert_eq!(count(&store, State::Dead), 1);
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_quota_and_for_the_first_attempt_of_a_bad_message() {
    for (partitions, rate) in [(4, 5.0), (32, 0.5), (1, 0.0)] {
        let (store, gateway) = (database(4), Gateway::new(partitions, rate, secs(40)));
        let bad = enqueue_one(&store, message("bad", 1_000));
        enqueue_many(&store, 300, |key| message("good", key));

        let relay = relay(&store, &gateway).build().unwrap();
        within(secs(40) + PERIOD + secs(60), relay.drain()).await.unwrap();
        assert_eq!(count(&store, State::Processed), 300, "{gateway:?}");
        assert!(attempts(&store, bad) > 0, "{gateway:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_message_does_not_use_up_the_period_of_the_others() {
    let (store, gateway) = (database(4), Gateway::new(1, 2.0, Duration::from_hours(1)));
    let _relay = start(relay(&store, &gateway));
    pass(secs(5)).await;
    enqueue_one(&store, message("bad", 1_000));
    enqueue_one(&store, message("good", 1_001));
    within(PERIOD + secs(60), store.until(|store| count(store, State::Dead) == 1)).await;

    let mut ids = Vec::new();
    for key in 0..100 {
        ids.push(enqueue_one(&store, message("good", key)));
        pass(millis(30)).await;
    }
    within(secs(100), store.until(|store| count(store, State::Processed) == 101)).await;
    assert!(ids.iter().all(|id| attempts(&store, *id) == 0));
}
