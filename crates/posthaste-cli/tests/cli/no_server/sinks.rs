//! A relay that publishes to `stdout` or `null`, beside other relays.

use posthaste_test_support::Receiver;

use crate::support::{Fixture, Running, on_terminal};

const ADVICE: &str = "posthaste tail";

/// Starts a relay, and waits for its lease.
fn start(db: &Fixture, options: &str) -> Running {
    let line = format!("relay --name peer {options}");
    let relay = db.start(&line.split(' ').collect::<Vec<_>>());
    db.wait_for_status("the lease", |status| status["relays"][0]["name"] == "peer");
    relay
}

fn log_of_drain(db: &Fixture, options: &str) -> String {
    let result = db.run_line(&format!("relay --drain {options}"));
    assert_eq!(result.code, 0, "{result:?}");
    result.stderr
}

#[test]
fn a_script_is_warned_and_a_terminal_is_asked() {
    let db = Fixture::new();
    let receiver = Receiver::new();
    let peer = start(&db, &format!("--to {}", receiver.url("/")));
    for options in ["--to stdout", "--to null --outboxes out*", "--set=destinations.debug.to=stdout"] {
        let log = log_of_drain(&db, options);
        assert!(log.contains("has a real destination (peer)") && log.contains(ADVICE), "{log}");
    }

    let arguments = ["relay", "--drain", "--quiet", "--to", "stdout", "--yes"];
    let declined = on_terminal(&db, &arguments[..5], "\n");
    assert!(declined.code == 1 && declined.stderr.contains(ADVICE), "{declined:?}");
    on_terminal(&db, &arguments[..5], "y\n").succeeded();
    on_terminal(&db, &arguments, "no\n").succeeded();

    drop(peer);
    db.execute("UPDATE outbox_relay SET leased_until = 0");
    assert!(!log_of_drain(&db, "--to stdout").contains(ADVICE));
}

#[test]
fn a_real_relay_that_starts_later_is_noticed_even_with_the_same_name() {
    let db = Fixture::new();
    let receiver = Receiver::new();
    let mut sink = start(&db, "--to stdout");
    assert!(!log_of_drain(&db, "--to null").contains(ADVICE));

    let _real = start(&db, &format!("--to {}", receiver.url("/")));
    assert!(sink.wait_for_log(ADVICE).contains("has a real destination"));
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

        assert!(!log_of_drain(&db, &options).contains(ADVICE));
        assert!(!log_of_drain(&db, &format!("{options} --serve a")).contains(ADVICE));
        assert!(log_of_drain(&db, &format!("{base}=null")).contains(ADVICE));
    }
}

#[test]
fn a_relay_without_a_report_may_have_a_real_destination() {
    let db = Fixture::new();
    // The oldest relays store no report.
    for (name, event) in [("on_insert", "INSERT"), ("on_renewal", "UPDATE OF leased_until")] {
        db.execute(&format!(
            "CREATE TRIGGER {name} AFTER {event} ON outbox_relay BEGIN UPDATE outbox_relay SET report = NULL; END"
        ));
    }
    let receiver = Receiver::new();
    let _peer = start(&db, &format!("--to {}", receiver.url("/")));
    assert!(log_of_drain(&db, "--to stdout").contains("may have a real destination (peer)"));
}
