//! The protection of a receiver does not hold up a healthy retry beside messages that hang.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{Message, Record, Relay, RetryPolicy};
use tokio::time::{Instant, sleep_until};

use crate::support::*;

type WithLayout = fn(Receiver) -> Receiver;

const LAYOUTS: [WithLayout; 4] =
    [identity, Receiver::by_event_type, Receiver::by_key, Receiver::isolating_types];
const WARM_UP: Duration = Duration::from_secs(20);

fn message(kind: &str, key: usize) -> Message {
    Message::new("e").aggregate(kind, key)
}

/// A relay whose limit has grown, and a receiver that answers by a message's kind.
struct Scene {
    store: TestStore,
    receiver: Receiver,
    running: Running,
    recovery: Instant,
    keys: usize,
    healthy: usize,
}

impl Scene {
    /// Messages of the kind `flaky` time out for this long.
    async fn new(layout: WithLayout, flaky_for: Duration) -> Self {
        let recovery = Instant::now() + WARM_UP + flaky_for;
        let receiver = layout(Receiver::new(move |it: &Record| match it.aggregate.aggregate_type() {
            "hangs" => Reply::Slow(60),
            "flaky" if Instant::now() < recovery => Reply::Slow(60),
            "late" => Reply::Slow(7),
            "usual" => Reply::Slow(1),
            _ => OK,
        }));
        let store = database(6);
        let relay = Relay::recommended(Arc::new(store.clone())).publisher(receiver.clone());
        let running = start(relay.publish_timeout(secs(10)).seed(1));

        let mut scene = Self { store, receiver, running, recovery, keys: 0, healthy: 0 };
        scene.enqueue(1_000, &["usual"]);
        pass(WARM_UP).await;
        scene
    }

    /// Enqueues these kinds in turn, each message with its own key.
    fn enqueue(&mut self, times: usize, kinds: &[&str]) {
        for kind in kinds.repeat(times) {
            enqueue(&self.store, &[message(kind, self.keys)]);
            self.keys += 1;
            self.healthy += usize::from(kind != "hangs");
        }
    }

    /// Asserts that only the hanging messages are left, this long after the recovery.
    async fn assert_delivered(self, after: Duration) {
        sleep_until(self.recovery + after).await;
        assert_eq!(self.receiver.delivered().len(), self.healthy);
        self.running.handle.abandon();
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_messages_in_a_burst_do_not_hold_up_its_other_retries() {
    for layout in LAYOUTS {
        let mut scene = Scene::new(layout, secs(15)).await;
        for _ in 0..4 {
            scene.enqueue(10, &["fast", "hangs", "fast", "fast"]);
            scene.enqueue(1, &["flaky"]);
        }
        scene.assert_delivered(secs(60)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_messages_beside_hanging_retries_do_not_delay_a_later_retry() {
    for layout in LAYOUTS {
        let mut scene = Scene::new(layout, secs(105)).await;
        scene.enqueue(40, &["fast", "hangs", "fast", "fast"]);
        for _ in 0..25 {
            pass(secs(4)).await;
            scene.enqueue(1, &["late"]);
        }

        // Their own timeouts halve the limit, so they can wait for one more timeout to free a slot.
        scene.enqueue(3, &["flaky"]);
        scene.assert_delivered(secs(20)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_retry_goes_ahead_of_hanging_messages_that_look_like_a_queue() {
    for layout in LAYOUTS {
        for hanging in [40, 150] {
            let mut scene = Scene::new(layout, secs(105)).await;
            scene.enqueue(hanging, &["hangs"]);
            scene.enqueue(1, &["fast", "late", "late", "late"]);
            pass(secs(100)).await;

            scene.enqueue(3, &["flaky"]);
            scene.assert_delivered(secs(60)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_retry_gets_a_turn_among_hanging_messages() {
    for layout in LAYOUTS {
        let mut scene = Scene::new(layout, secs(300)).await;
        scene.enqueue(2, &["hangs", "hangs", "hangs", "hangs", "hangs", "flaky"]);
        scene.enqueue(1, &["fast", "late", "late", "late"]);

        // New messages keep hanging, so some always have fewer failures.
        for _ in 0..40 {
            pass(secs(30)).await;
            scene.enqueue(1, &["hangs"]);
        }
        scene.assert_delivered(secs(900)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_retry_does_not_wait_for_messages_that_hang() {
    let hangs = |key: usize| (200..360).contains(&key) && key % 4 == 1;
    let script = |recovery: Instant| {
        move |it: &Record| match it.aggregate.aggregate_type() {
            "hangs" => Reply::Slow(60),
            "flaky" if Instant::now() < recovery => Reply::Status(500),
            _ => OK,
        }
    };

    // Release 0.1.6 takes 81, 5 and 149 s. At one URL, the failures open its circuit.
    let layouts: [(WithLayout, u64); 3] =
        [(identity, 90), (Receiver::by_key, 15), (Receiver::isolating_types, 165)];
    for (layout, seconds) in layouts {
        let receiver = layout(Receiver::new(script(Instant::now() + secs(100))));
        let store = database(6);
        enqueue(&store, &many(400, |key| message(if hangs(key) { "hangs" } else { "works" }, key)));
        let policy = RetryPolicy::fixed(secs(15)).unlimited_attempts();
        let running = start(relay(&store, &receiver).retry(policy));
        pass(secs(60)).await;

        enqueue(&store, &many(6, |key| message(if key < 5 { "flaky" } else { "later" }, key)));
        pass(secs(40)).await;

        // Two at a time, each round of the hanging messages would take 200 s.
        within(secs(seconds), receiver.until_delivered(366)).await;
        running.handle.abandon();
    }
}
