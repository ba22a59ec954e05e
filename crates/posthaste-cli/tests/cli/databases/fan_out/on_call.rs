//! Histories, and relays with `--to`, in an outbox with fan-out.

use posthaste_test_macros::matrix;

use super::Pair;
use crate::databases::history::events;
use crate::support::until;

#[matrix(sqlite, extended(mariadb), slow(postgres, mysql))]
fn each_destination_has_its_own_history(pair: &Pair) {
    pair.ok("migrate");
    let id = pair.fixture.enqueue_one(&["--event-type", "a", "--payload", "1", "--delay", "1h"]);
    pair.ok(&format!("retry {id}"));
    pair.receiver.refuse("/b", 422, None);
    pair.ok("relay --drain --max-attempts 1 --grace-period 0s");
    pair.ok(&format!("redrive {id}"));

    let message = pair.fixture.show(&id);
    assert_eq!(events(&message["destinations"][0]), ["retried"]);
    assert_eq!(events(&message["destinations"][1]), ["retried", "dead_lettered", "redriven"]);
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn a_relay_with_to_is_named_while_it_waits(pair: &Pair) {
    let fixture = &pair.fixture;
    pair.ok("migrate");
    let routed = fixture.start(&pair.arguments("relay"));
    fixture.enqueue_one(&["--event-type", "a", "--payload", "1"]);
    until("the first delivery", || pair.counts() == [1, 1]);
    assert!(!pair.ok("status").contains("--to"));

    // The first knows its branch by its address. The second does not, so it cannot take over.
    let known = fixture.start(&["relay", "--to", &pair.receiver.url("/a"), "--name", "known"]);
    let unknown = fixture.start(&["relay", "--to", &pair.receiver.url("/c"), "--name", "unknown"]);
    let warning = "(known, unknown) wait for the running relays";
    until(warning, || pair.ok("status").contains(warning));
    assert!(pair.ok("doctor").contains(warning));

    pair.receiver.refuse("/b", 503, None);
    fixture.enqueue_one(&["--event-type", "a", "--payload", "2"]);
    until("the second delivery", || pair.counts() == [2, 1]);
    for relay in [known, routed] {
        relay.signal("TERM");
        relay.end();
    }
    let status = pair.ok("status");
    assert!(
        status.contains("unknown runs, but publishes nothing") && !status.contains("no relay is"),
        "{status}"
    );

    unknown.signal("TERM");
    unknown.end();
    assert!(pair.ok("status").contains("no relay is running"));
}
