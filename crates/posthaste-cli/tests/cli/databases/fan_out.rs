//! Routes to several destinations.

mod delivery;
mod erasure;
mod leaving;
mod on_call;
mod operating;
mod rollouts;
mod routes;
mod setup;
mod tables;
mod transitions;
mod watching;

use std::collections::BTreeSet;
use std::ops::Range;

use posthaste_test_support::Receiver;
use serde_json::{Value, json};

use crate::support::{Engine, Fixture, HttpRelay, numbered_lines, until};

/// An outbox whose messages go to the webhooks `a` and `b`.
struct Pair {
    fixture: Fixture,
    receiver: Receiver,
    config: String,
}

impl Pair {
    fn on(engine: Engine) -> Self {
        Self::new(Fixture::on(engine))
    }

    fn new(fixture: Fixture) -> Self {
        let pair = Self { config: fixture.file("posthaste.toml", ""), fixture, receiver: Receiver::new() };
        pair.route(&["a", "b"], "");
        pair
    }

    /// Defines these destinations and a route to them, followed by `rest`.
    fn route(&self, names: &[&str], rest: &str) {
        let defined = names.iter().map(|name| self.destination(name)).collect::<Vec<_>>().concat();
        let relay = "[relay]\nidle_poll = '20ms'\nretry_base = '20ms'\nsend_position = true";
        self.fixture.file("posthaste.toml", format!("{relay}\n{defined}[[routes]]\nto = {names:?}\n{rest}"));
    }

    fn destination(&self, name: &str) -> String {
        format!("[destinations.{name}]\nto = '{}'\n", self.receiver.url(&format!("/{name}")))
    }

    /// The arguments of a command line, with the configuration.
    fn arguments<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(["--config", &self.config]).collect()
    }

    fn ok(&self, line: &str) -> String {
        self.fixture.ok(&self.arguments(line))
    }

    /// What a destination has accepted, in the form that `check_numbered` takes.
    fn received(&self, name: &str) -> Vec<Value> {
        let requests = self.receiver.requests().into_iter().filter(|it| it.uri == format!("/{name}"));
        let lines = requests.map(|request| {
            let header = |name: &str| request.headers.get(name);
            let (id, key, payload) = (
                header("webhook-id"),
                header("x-outbox-aggregate-key"),
                String::from_utf8_lossy(&request.body),
            );
            json!({ "id": id, "aggregate_id": key, "payload": payload, "headers": request.headers })
        });
        lines.collect()
    }

    fn counts(&self) -> [usize; 2] {
        ["a", "b"].map(|name| self.received(name).len())
    }

    /// Enqueues messages over ten keys, numbered as `check_numbered` expects.
    fn send_numbered(&self, numbers: Range<usize>) {
        let lines = numbered_lines(numbers.end, 10);
        self.fixture.enqueue(&lines.lines().skip(numbers.start).collect::<Vec<_>>().join("\n"));
    }

    fn start_routed(&self, options: &str) -> HttpRelay {
        let line = format!("relay --http 127.0.0.1:0 {options}");
        HttpRelay::new(self.fixture.start(&self.arguments(&line)))
    }

    /// Waits until a destination has this many different messages.
    fn await_messages(&self, name: &str, count: usize) {
        until(&format!("{name} has {count} messages"), || {
            let ids = self.received(name).into_iter().map(|line| line["id"].to_string());
            ids.collect::<BTreeSet<_>>().len() == count
        });
    }
}

fn stop(relay: HttpRelay) {
    relay.process.signal("TERM");
    assert_eq!(relay.process.end().0, Some(0));
}
