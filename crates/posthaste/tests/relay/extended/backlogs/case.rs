//! Drains a backlog into a [`Server`] in simulated time, and measures the effects.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{Message, Relay, RelayGroup};
use tokio::time::Instant;

use super::server::{Layout, Server, event};
use crate::support::*;

/// A drain that takes longer is cut off.
const MAX_DRAIN: Duration = Duration::from_secs(1_500);

/// The milliseconds of work for the message at an index of the backlog.
pub(super) type Cost = Rc<dyn Fn(usize, &mut fastrand::Rng) -> u64>;

/// Which event types the backlog has.
#[derive(Clone, Copy)]
pub(super) enum Types {
    Rotating(usize),
    ByCost,
}

/// Something that happens during the drain.
#[derive(Clone, Copy)]
pub(super) enum Incident {
    /// One more event is enqueued, which the server answers at once.
    InstantEvent,
    Workers(usize),
    /// Each request takes this many times as long.
    Slowdown(f64),
}

#[derive(Clone)]
pub(super) struct Case {
    pub(super) workers: usize,
    pub(super) messages: usize,
    pub(super) cost: Cost,
    /// This many requests at the start of the backlog need a new connection, so that later ones overtake them.
    pub(super) connecting: usize,
    /// Whether the requests of a burst arrive in any order, as they do if each needs a connection.
    pub(super) shuffles: bool,
    pub(super) types: Types,
    pub(super) keys: usize,
    pub(super) layout: Layout,
    pub(super) timeout: Duration,
    pub(super) relays: usize,
    pub(super) outboxes: usize,
    /// The size of a fast backlog that is drained first, and is not measured.
    pub(super) fast_backlog: usize,
    pub(super) cold_start: Duration,
    pub(super) incident: Option<(Duration, Incident)>,
}

/// The worst values of all seeds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Figures {
    pub(super) seconds: f64,
    pub(super) requests_per_message: f64,
    /// The median wait of the server's other clients, in seconds.
    pub(super) wait: f64,
}

impl Case {
    pub(super) fn new(workers: usize, messages: usize, cost: u64) -> Self {
        Self::varying(workers, messages, move |_, _| cost)
    }

    pub(super) fn varying(
        workers: usize,
        messages: usize,
        cost: impl Fn(usize, &mut fastrand::Rng) -> u64 + 'static,
    ) -> Self {
        Self {
            workers,
            messages,
            cost: Rc::new(cost),
            connecting: 0,
            shuffles: false,
            types: Types::Rotating(1),
            keys: usize::MAX,
            layout: Layout::IsolatedTypes,
            timeout: secs(10),
            relays: 1,
            outboxes: 1,
            fast_backlog: 0,
            cold_start: Duration::ZERO,
            incident: None,
        }
    }

    /// Runs the case with several seeds, and prints the figures. A smaller backlog gets more seeds.
    pub(super) fn measure(&self, name: &str) -> Figures {
        let usual = (4_000 / (self.messages + self.fast_backlog) as u64).clamp(1, 40);

        let mut worst = Figures::default();
        for seed in seeds(usual) {
            let figures = simulate(self.run(seed));
            worst.seconds = worst.seconds.max(figures.seconds);
            worst.requests_per_message = worst.requests_per_message.max(figures.requests_per_message);
            worst.wait = worst.wait.max(figures.wait);
        }
        println!("{name}: {worst:.2?}");
        worst
    }

    /// The seconds that the backlog takes if all usable workers are always busy.
    pub(super) fn ideal_seconds(&self) -> f64 {
        let mut random = fastrand::Rng::with_seed(0);
        let work: u64 = (0..self.messages).map(|index| (self.cost)(index, &mut random)).sum();
        millis(work).as_secs_f64() / self.workers.min(256) as f64
    }

    pub(super) async fn run(&self, seed: u64) -> Figures {
        let server = Server::new(self.layout, self.timeout, seed);
        let stores: Vec<_> = (0..self.outboxes).map(|_| database(6)).collect();
        let _relays = start_relays(self.relays, &stores, &server, seed);
        // The relays divide the lanes.
        pass(secs(10)).await;

        server.scale(self.workers, self.cold_start);
        enqueue(&stores[0], &many(self.fast_backlog, |key| event("type0", key, 1)));
        while server.delivered() < self.fast_backlog {
            pass(secs(1)).await;
        }

        server.set_connecting(self.connecting);
        server.set_shuffling(self.shuffles);
        let backlog = self.backlog(seed);
        for (store, part) in stores.iter().zip(backlog.chunks(self.messages.div_ceil(self.outboxes))) {
            enqueue(store, part);
        }
        self.watch(&stores[0], &server).await
    }

    fn backlog(&self, seed: u64) -> Vec<Message> {
        let mut random = fastrand::Rng::with_seed(seed);
        let message = |index| {
            let cost = (self.cost)(index, &mut random);
            let event_type = match self.types {
                Types::Rotating(count) => format!("type{}", index % count),
                Types::ByCost => format!("cost{cost}"),
            };
            event(&event_type, index % self.keys, cost)
        };
        (0..self.messages).map(message).collect()
    }

    async fn watch(&self, store: &TestStore, server: &Server) -> Figures {
        let began = Instant::now();
        let mut messages = self.messages;
        let mut incident = self.incident;
        let mut waits = Vec::new();
        while server.delivered() < self.fast_backlog + messages && began.elapsed() < MAX_DRAIN {
            pass(millis(110)).await;
            waits.push(server.wait());

            match incident.take_if(|(after, _)| began.elapsed() >= *after) {
                Some((_, Incident::InstantEvent)) => {
                    enqueue(store, &[event("type0", messages, 0)]);
                    messages += 1;
                }
                Some((_, Incident::Workers(count))) => server.scale(count, Duration::ZERO),
                Some((_, Incident::Slowdown(factor))) => server.slow_down(factor),
                None => {}
            }
        }

        waits.sort();
        Figures {
            seconds: began.elapsed().as_secs_f64(),
            requests_per_message: (server.received() - self.fast_backlog) as f64 / messages as f64,
            wait: waits[waits.len() / 2].as_secs_f64(),
        }
    }
}

/// Starts this many processes, each of which serves all outboxes.
pub(super) fn start_relays(count: usize, stores: &[TestStore], server: &Server, seed: u64) -> Vec<Running> {
    let mut relays = Vec::new();
    for _ in 0..count {
        let group = RelayGroup::new();
        for store in stores {
            // As in the command line, the relay's timeout only backs up the publisher's.
            let relay = Relay::recommended(Arc::new(store.other_view()))
                .publisher(server.clone())
                .publish_timeout(server.timeout() * 2)
                .seed(seed * 100 + relays.len() as u64);
            relays.push(start(if stores.len() > 1 { relay.group(&group) } else { relay }));
        }
    }
    relays
}
