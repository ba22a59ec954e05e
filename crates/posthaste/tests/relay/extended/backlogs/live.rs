//! Messages that arrive at a steady rate are delivered promptly.

use std::time::Duration;

use posthaste::{Message, MessageId};
use tokio::time::{Instant, sleep_until};

use super::case::start_relays;
use super::server::{Fate, Layout, Server, event, log_normal};
use crate::support::*;

/// When each message was enqueued.
type Sent = Vec<(MessageId, Instant)>;

/// A relay, and a server with the given number of workers.
struct Scene {
    store: TestStore,
    server: Server,
    _relays: Vec<Running>,
    keys: usize,
}

impl Scene {
    async fn new(layout: Layout, workers: usize, seed: u64) -> Self {
        let server = Server::new(layout, secs(10), seed);
        server.scale(workers, Duration::ZERO);
        let stores = [database(4)];
        let relays = start_relays(1, &stores, &server, seed);
        pass(secs(1)).await;

        let [store] = stores;
        Self { store, server, _relays: relays, keys: 0 }
    }

    fn message(&mut self, event_type: &str, cost: u64) -> Message {
        self.keys += 1;
        event(event_type, self.keys, cost)
    }

    fn flood(&mut self, count: usize, event_type: impl Fn(usize) -> String, cost: u64) {
        let backlog: Vec<_> = (0..count).map(|index| self.message(&event_type(index), cost)).collect();
        enqueue(&self.store, &backlog);
    }

    /// Enqueues messages at a rate per second.
    async fn produce(&mut self, rate: u32, seconds: u32, cost: u64) -> Sent {
        let began = Instant::now();
        let mut sent = Vec::new();
        for index in 1..=rate * seconds {
            let message = self.message("live", cost);
            sent.push((enqueue_one(&self.store, message), Instant::now()));
            sleep_until(began + secs(1) * index / rate).await;
        }
        sent
    }

    /// The time within which this percentage of the messages has arrived.
    async fn lag(&self, sent: &Sent, percent: usize) -> Duration {
        pass(secs(60)).await;
        let lag =
            |(id, at): &(_, Instant)| self.server.delivered_at(*id).map_or(Duration::MAX, |it| it - *at);
        let mut lags: Vec<_> = sent.iter().map(lag).collect();
        lags.sort();
        lags[lags.len() * percent / 100]
    }
}

const FAILURES: [(Fate, f64); 5] = [
    (Fate::Refused(502), 0.001),
    (Fate::Refused(502), 0.01),
    (Fate::Refused(502), 0.04),
    (Fate::Lost, 0.001),
    (Fate::Lost, 0.01),
];

fn fail_at_random(server: &Server, fate: Fate, share: f64) {
    server.set_gateway(move |_, chance| if chance < share { fate } else { Fate::Served });
}

#[test]
fn the_relay_keeps_up_despite_rare_failures() {
    for (fate, share) in FAILURES {
        for seed in seeds(2) {
            let lag = simulate(async {
                let mut scene = Scene::new(Layout::IsolatedTypes, 300, seed).await;
                fail_at_random(&scene.server, fate, share);
                let sent = scene.produce(100, 60, 200).await;
                scene.lag(&sent, 90).await
            });
            println!("{fate:?}, {share}: {lag:?}");
            assert!(lag < secs(1), "{fate:?}, {share}: {lag:?}");
        }
    }
}

#[test]
fn rare_failures_hardly_slow_a_backlog() {
    let drain = |fate, share| {
        simulate(async {
            let mut scene = Scene::new(Layout::IsolatedTypes, 300, 0).await;
            fail_at_random(&scene.server, fate, share);
            scene.flood(15_000, |_| "bulk".to_owned(), 500);

            let began = Instant::now();
            while scene.server.delivered() < 14_500 {
                pass(millis(100)).await;
            }
            began.elapsed()
        })
    };

    let undisturbed = drain(Fate::Served, 0.0);
    for (fate, share) in FAILURES {
        let ratio = drain(fate, share).div_duration_f64(undisturbed);
        println!("{fate:?}, {share}: {ratio:.2} times {undisturbed:?}");
        assert!(ratio < 1.15 + share * 8.0, "{fate:?}, {share}: {ratio}");
    }
}

#[test]
fn the_relay_catches_up_with_a_large_receiver_that_has_become_slow() {
    let run = |seed| async move {
        let mut scene = Scene::new(Layout::IsolatedTypes, 300, seed).await;
        scene.produce(20, 20, 50).await;

        // About 2 % of these requests time out.
        scene.server.set_shape(|random| log_normal(0.6, random), Duration::MAX);
        let sent = scene.produce(20, 90, 3_000).await;
        scene.lag(&sent, 95).await
    };

    let mut lags: Vec<_> = seeds(5).map(|seed| simulate(run(seed))).collect();
    lags.sort();
    println!("{lags:?}");
    assert!(lags[lags.len() / 2] <= secs(18), "{lags:?}");
}

#[test]
fn an_outage_that_begins_with_hanging_requests_gets_only_probes() {
    for layout in [Layout::IsolatedTypes, Layout::OneUrl, Layout::UrlPerType] {
        let refused = simulate(async {
            let mut scene = Scene::new(layout, 300, 0).await;
            scene.produce(50, 10, 20).await;

            // Later requests overtake those that hang. Then the application behind the gateway dies.
            let mut hanging = 0..5;
            scene.server.set_gateway(move |_, _| hanging.next().map_or(Fate::Served, |_| Fate::Lost));
            scene.produce(50, 2, 20).await;
            fail_at_random(&scene.server, Fate::Refused(502), 1.0);

            let before = scene.server.received();
            scene.produce(50, 30, 20).await;
            scene.server.received() - before
        });
        assert!(refused < 100, "{layout:?}: {refused} requests");
    }
}

#[test]
fn the_flood_of_a_tenant_does_not_delay_one_with_another_url() {
    // After an earlier backlog, the flood uses up the destination's limit and not its own.
    for (workers, cost, earlier) in [(8, 20, 0), (4, 100, 0), (300, 400, 0), (300, 400, 2_000)] {
        let lag = simulate(async {
            let mut scene = Scene::new(Layout::UrlPerType, workers, 0).await;
            let event_type = |_| "tenant".to_owned();
            scene.flood(earlier, event_type, cost);
            pass(secs(10)).await;

            scene.flood(15_000, event_type, cost);
            let sent = scene.produce(1, 20, cost).await;
            scene.lag(&sent, 50).await
        });
        println!("{workers} workers: {lag:?}");
        assert!(lag < secs(2), "{workers} workers: {lag:?}");
    }
}
