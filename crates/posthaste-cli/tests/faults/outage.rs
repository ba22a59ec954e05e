//! Network outages between a relay and its database or broker. The relay uses little CPU during an outage, recovers by
//! itself, and leaks nothing.

use std::time::Duration;

use posthaste_testkit::{Fault, FaultProxy, InvariantChecker};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::producer::{Producer, messages};
use crate::relays::{Process, Relays, pass};
use crate::report;
use crate::stores::{self, Database};
use crate::support::until;

const FAULTS: [(&str, Fault); 6] = [
    ("blackhole", Fault::Blackhole),
    ("mute", Fault::Mute),
    ("half-close", Fault::HalfClose),
    ("reset", Fault::Reset),
    ("refuse", Fault::Refuse),
    // Data flows, but too slowly for any timeout.
    ("slow", Fault::Throttle(25)),
];
const RELAY: [&str; 8] =
    ["--lease", "1s", "--idle-poll", "100ms", "--publish-timeout", "500ms", "--window-rows", "64"];
/// The maximum number of records that a relay buffers.
const WINDOW: usize = 64;
/// The share of an outage that the relay may spend on the CPU, besides `BUFFERED_CPU` for its buffered records.
/// Measured: 0.3 to 2.5 %.
const MOST_CPU: f64 = 0.05;
const IN_HAND: Duration = Duration::from_millis(100);

fn length() -> Duration {
    Duration::from_secs(if report::is_whole() { 15 } else { 2 })
}

/// A relay's open files and threads.
#[derive(Debug, Clone, Copy, Default)]
struct Use {
    files: usize,
    threads: usize,
}

fn used(relay: &Process) -> Use {
    Use { files: relay.entries("fd"), threads: relay.entries("task") }
}

/// The server behind the proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Database(Database),
    Broker,
}

/// A relay that connects through a proxy, and its producer.
struct Scene<'a> {
    relays: &'a Relays<'a>,
    proxy: &'a FaultProxy,
    broker: Option<&'a Broker>,
    producer: Producer,
    checker: InvariantChecker,
    next: usize,
    before: Before,
    /// The relay's usage before the first outage, so that leaks accumulate over all outages.
    first: Use,
}

impl Scene<'_> {
    fn produce(&mut self) {
        for number in self.next..self.next + 5 {
            let committed: Vec<_> =
                (0..10).flat_map(|key| messages(&key.to_string(), number..number + 1)).collect();
            self.producer.place(&committed);
            committed.iter().for_each(|message| self.checker.committed(message));
        }
        self.next += 5;
    }

    fn published(&self) -> Vec<posthaste::MessageId> {
        self.broker.map_or_else(|| self.relays.published(), Broker::arrived)
    }

    fn until_published(&self, what: &str) {
        until(what, || {
            let mut checker = self.checker.clone();
            self.published().iter().for_each(|id| checker.published(*id));
            checker.check().lost.is_empty()
        });
    }

    /// Runs one outage, and returns its row of the report.
    fn outage(&mut self, relay: &Process, name: &str, fault: Fault) -> Vec<String> {
        let cpu_before = relay.stat().cpu;
        self.proxy.set(fault);
        self.produce();
        let began = Instant::now();
        pass(length());
        let (cpu, took) = (relay.stat().cpu.saturating_sub(cpu_before), began.elapsed());
        let share = cpu.as_secs_f64() / took.as_secs_f64();
        self.proxy.heal();
        let healed = Instant::now();
        self.until_published(&format!("after {name}, the relay publishes again"));
        let recovered = healed.elapsed();
        // Connections from before the outage are closed or reused.
        let first = self.first;
        let tidy = || used(relay).files <= first.files + 2 && used(relay).threads <= first.threads + 2;
        until("the relay has no more files and threads than before all outages", tidy);
        if let Before::Database(database) = self.before {
            let most = 5 + 1;
            until("no session is left over", || stores::sessions(self.relays.bed(), database) <= most);
        }
        assert!(cpu < IN_HAND + took.mul_f64(MOST_CPU), "{name}: {cpu:?} of {took:?} computing");
        vec![
            name.to_owned(),
            format!("{:.1} %", share * 100.0),
            format!("{:.1} s", recovered.as_secs_f64()),
            self.proxy.accepted().to_string(),
            format!("{} / {}", used(relay).files, used(relay).threads),
        ]
    }
}

fn outages(before: Before) {
    let database = if let Before::Database(database) = before { database } else { Database::Sqlite };
    let bed = database.bed();
    let relays = Relays::new(&bed);
    let broker = (before == Before::Broker).then(Broker::new);
    let proxy = FaultProxy::start(broker.as_ref().map_or_else(|| stores::address(&bed), Broker::address));
    let to = broker.as_ref().map_or("stdout".to_owned(), |broker| broker.url_by(proxy.address()));
    let relay = relays.start(|| {
        let mut command = relays.command(&[&RELAY[..], &["--to", &to]].concat());
        if let Before::Database(_) = before {
            command.env("POSTHASTE_DATABASE_URL", stores::url_by(&bed, proxy.address()));
        }
        command
    });
    let mut scene = Scene {
        relays: &relays,
        proxy: &proxy,
        broker: broker.as_ref(),
        producer: Producer::new(&bed),
        checker: InvariantChecker::default(),
        next: 0,
        before,
        first: Use::default(),
    };
    scene.produce();
    scene.until_published("the relay publishes");
    scene.first = used(&relay);
    let rows: Vec<_> = FAULTS.iter().map(|(name, fault)| scene.outage(&relay, name, *fault)).collect();
    relay.signal("TERM");
    assert_eq!(relay.end(), Some(0), "{}", relays.log());
    let published = scene.published();
    published.iter().for_each(|id| scene.checker.published(*id));
    let found = scene.checker.check();
    assert!(found.is_at_least_once(), "{found}");
    let repeats: usize = found.duplicates.values().map(|times| times - 1).sum();
    // A confirm lost in an outage causes duplicates, and so does a lost lease.
    let in_doubt = if before == Before::Broker { FAULTS.len() } else { 0 };
    assert!(
        repeats <= (in_doubt + relays.lapses()) * WINDOW,
        "{repeats} repeats, {} lapses",
        relays.lapses()
    );
    let title = match before {
        Before::Database(database) => format!("Outages of {}", database.name()),
        Before::Broker => "Outages of RabbitMQ".to_owned(),
    };
    report::table(
        "outages",
        &title,
        &["fault", "cpu", "recovered after", "connections so far", "files / threads"],
        &rows,
    );
}

#[test]
fn outages_of_postgres() {
    outages(Before::Database(Database::Postgres));
}

#[test]
fn outages_of_mysql() {
    outages(Before::Database(Database::MySql));
}

#[test]
fn outages_of_mariadb() {
    outages(Before::Database(Database::MariaDb));
}

#[test]
fn outages_of_rabbitmq() {
    outages(Before::Broker);
}
