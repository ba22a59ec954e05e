//! A relay that publishes to `stdout` or `null`, beside other relays.

use posthaste_test_support::Receiver;

use crate::support::{Fixture, Running, numbered_lines, until};

const ADVICE: &str = "posthaste tail";

/// Starts a relay, and waits for its lease.
fn start(db: &Fixture, options: &str) -> Running {
    let line = format!("relay --name peer {options}");
    let relay = db.start(&line.split(' ').collect::<Vec<_>>());
    db.wait_for_status("the lease", |status| status["relays"][0]["name"] == "peer");
    relay
}

fn drain(db: &Fixture, options: &str) {
    db.run_line(&format!("relay --drain {options}")).succeeded();
}

fn assert_exits(db: &Fixture, options: &str) {
    db.run_line(&format!("relay {options}")).failed_with(1, &["the relay peer", ADVICE]);
}

#[test]
fn a_sink_exits_beside_a_real_relay() {
    let db = Fixture::new();
    let receiver = Receiver::new();
    let peer = start(&db, &format!("--to {}", receiver.url("/")));
    for options in ["--to stdout", "--to null --outboxes out*", "--set=destinations.debug.to=stdout"] {
        assert_exits(&db, options);
        assert_exits(&db, &format!("--drain {options}"));
    }

    drop(peer);
    db.execute("UPDATE outbox_relay SET leased_until = 0");
    drain(&db, "--to stdout");
}

#[test]
fn a_real_relay_that_starts_later_does_not_wait_even_with_the_same_name() {
    let db = Fixture::new();
    let receiver = Receiver::new();
    let sink = start(&db, "--to stdout");
    drain(&db, "--to null");

    let _real = start(&db, &format!("--set=destinations.main.to={}", receiver.url("/")));
    let (code, _, log) = sink.end();
    assert!(code == Some(1) && log.contains(ADVICE), "{code:?} {log}");
    db.enqueue(&numbered_lines(20, 5));
    until("all have arrived", || receiver.received() == 20);
}

#[test]
fn a_sink_among_the_destinations_of_identical_relays_is_deliberate() {
    for route in ["--route=debug.*=a --route=*=b", "--route=*=a,b"] {
        let db = Fixture::new();
        db.run_line("migrate --add-branch a,b").succeeded();
        let receiver = Receiver::new();
        let base = format!("{route} --set=destinations.a.to=stdout --set=destinations.b.to");
        let options = format!("{base}={}", receiver.url("/"));
        let _peer = start(&db, &options);
        db.wait_for_status("all leases", |status| {
            status["relays"][0]["destinations"].to_string().contains("\"b\"")
        });

        drain(&db, &options);
        drain(&db, &format!("{options} --serve a"));
        assert_exits(&db, &format!("{base}=null"));
    }
}
