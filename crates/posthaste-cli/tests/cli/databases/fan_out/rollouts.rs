//! Relays whose routes or destinations differ.

use posthaste_test_macros::matrix;

use super::{Pair, stop};
use crate::support::{Fixture, HttpRelay, Ui, check_numbered, until};

const WAITING: &str = "wait for the running relays";

fn lanes_held(relay: &HttpRelay) -> u64 {
    relay.readiness().1["lanes_held"].as_u64().unwrap()
}

/// Starts a relay whose only route leads to these destinations, and waits until it is ready.
fn start(pair: &Pair, destinations: &[&str], options: &str) -> HttpRelay {
    pair.route(destinations, "");
    let relay = pair.start_routed(options);
    relay.until_ready();
    relay
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn a_new_destination_gets_every_message_from_its_first_one_on(pair: &Pair) {
    pair.ok("migrate");
    let old = start(pair, &["a"], "--name old");
    let new = ["new-1", "new-2"].map(|name| start(pair, &["a", "b"], &format!("--name {name}")));
    let both = "(new-1, new-2) wait for the running relays (old)";
    until("both wait", || pair.fixture.ok(&["status"]).contains(both));
    for text in [pair.fixture.run(&["doctor"]).stdout, Ui::start(&pair.fixture, &[]).send("GET /", "")] {
        assert!(text.contains(both), "{text}");
    }

    pair.send_numbered(0..100);
    pair.await_messages("a", 100);
    assert_eq!((new.each_ref().map(lanes_held), pair.received("b").len()), ([0, 0], 0));

    stop(old);
    pair.send_numbered(100..300);
    pair.await_messages("a", 300);
    pair.await_messages("b", 200);
    assert_eq!(check_numbered(&pair.received("a"), 300), 0);
    until("neither waits", || !pair.fixture.ok(&["status"]).contains(WAITING));
}

#[matrix(sqlite, postgres, extended(mysql))]
fn one_of_two_relays_that_start_at_once_publishes_everything(pair: &Pair) {
    let receivers = ["a", "b"];
    let files = receivers.map(|name| pair.fixture.file(&format!("{name}.toml"), pair.destination(name)));
    for round in 0..3 {
        let before = pair.counts();
        pair.send_numbered(0..100);
        let processes = files
            .each_ref()
            .map(|file| pair.fixture.start(&["relay", "--http", "127.0.0.1:0", "--config", file]));
        let relays = processes.map(HttpRelay::new);
        until("all have arrived", || pair.counts().iter().sum::<usize>() >= (round + 1) * 100);

        let arrived = [0, 1].map(|index| pair.counts()[index] - before[index]);
        assert!(arrived == [100, 0] || arrived == [0, 100], "{arrived:?}");
        pair.fixture.until_settled();
        relays.into_iter().for_each(stop);
    }
}

#[test]
fn a_job_exits_instead_of_waiting() {
    let pair = &Pair::new(Fixture::new());
    pair.ok("migrate");
    let _old = start(pair, &["a"], "--name old");
    pair.route(&["a", "b"], "");
    for job in ["--once", "--drain", "--for 1h", "--for 1h --outboxes out*"] {
        pair.fixture.run(&pair.arguments(&format!("relay {job}"))).failed_with(1, &["the relay old"]);
    }
}

#[test]
fn a_relay_takes_over_from_one_that_has_crashed() {
    let pair = &Pair::new(Fixture::new());
    pair.ok("migrate");
    let old = start(pair, &["a"], "--name old --lease 3s");
    let mut new = start(pair, &["a", "b"], "--name new");
    new.process.wait_for_log("waiting until the relay old has stopped");

    old.process.signal("KILL");
    pair.send_numbered(0..20);
    pair.await_messages("b", 20);
}

#[test]
fn served_destinations_and_addresses_are_not_compared() {
    let pair = &Pair::new(Fixture::new());
    pair.ok("migrate");
    let _split = ["a", "b"].map(|served| start(pair, &["a", "b"], &format!("--serve {served}")));
    pair.send_numbered(0..20);
    pair.await_messages("a", 20);
    pair.await_messages("b", 20);

    pair.ok(&format!("relay --drain --set destinations.b.to={}", pair.receiver.url("/moved")));
}

#[test]
fn a_relay_without_routes_equals_one_with_a_single_destination() {
    let pair = &Pair::new(Fixture::new());
    let _named = start(pair, &["a"], "--name named");
    pair.fixture.ok(&["relay", "--drain", "--to", &pair.receiver.url("/a")]);
}
