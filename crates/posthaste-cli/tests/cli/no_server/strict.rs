//! The summary of `relay --drain`, and `--strict`.

use posthaste_test_support::Receiver;

use crate::support::Fixture;

pub(crate) fn enqueue(db: &Fixture, messages: &[&str]) {
    for message in messages {
        db.run_line(&format!("enqueue --payload 1 --event-type {message}")).succeeded();
    }
}

/// A receiver, and a URL at which it refuses the event type `bad`.
pub(crate) fn refusing() -> (Receiver, String) {
    let receiver = Receiver::new();
    receiver.refuse("/bad", 422, None);
    let url = receiver.url("/{event_type}");
    (receiver, url)
}

#[test]
fn only_a_strict_drain_fails_and_only_for_new_dead_letters() {
    let db = Fixture::new();
    let (_receiver, url) = refusing();
    let drain = format!("relay --drain --max-attempts 1 --grace-period 0s --on-dead park --to {url}");
    for (options, code) in [("--http 127.0.0.1:0", 0), ("--strict --quiet", 1)] {
        enqueue(&db, &["good", "bad", &format!("bad --aggregate order/{code}")]);
        let result = db.run_line(&format!("{drain} {options}"));
        assert!(
            result.code == code && result.stderr.contains("2 messages dead-lettered: bad (2)"),
            "{result:?}"
        );
    }

    enqueue(&db, &["good --delay 1d --aggregate user/1", "good --aggregate user/1"]);
    let result = db.run_line(&format!("{drain} --strict"));
    assert!(result.code == 0 && result.stderr.contains("4 messages dead before"), "{result:?}");

    enqueue(&db, &["good --aggregate order/1"]);
    db.run_line(&format!("{drain} --strict"))
        .failed_with(1, &["1 message blocked by a dead letter: good (1)"]);
}

#[test]
fn routes_by_header_count_and_many_event_types_are_abbreviated() {
    let db = Fixture::new();
    db.file("relay.toml", "[destinations.a]\nto = 'null'\n[[routes]]\nto = 'a'\nheader.region = 'eu'");
    enqueue(&db, &["routed --header region=eu --delay 1d", "z --header region=us", "z"]);
    let others: Vec<_> = (0..100).map(|number| format!(r#"{{"event_type": "e{number}"}}"#)).collect();
    db.enqueue(&others.join("\n"));

    let result = db.run_line("relay --drain --config relay.toml");
    assert!(result.stderr.contains("102 messages with no route: z (2), e0 (1)"), "{result:?}");
    assert!(result.code == 0 && result.stderr.ends_with("and 81 of other types\n"), "{result:?}");
}

#[test]
fn a_message_that_waits_for_a_retry_fails() {
    let db = Fixture::new();
    enqueue(&db, &["flaky --delay 1d"]);
    db.execute("UPDATE outbox SET attempts = 1, last_error = 'HTTP 500'");
    db.run_line("relay --drain --strict --to null")
        .failed_with(1, &["1 message waiting for a retry: flaky (1)"]);
}

#[test]
fn an_interrupted_drain_fails() {
    let db = Fixture::new();
    enqueue(&db, &["e"]);
    let receiver = Receiver::new();
    receiver.refuse("/", 503, None);
    let mut relay = db.start(&["relay", "--drain", "--strict", "--to", &receiver.url("/")]);
    relay.wait_for_log("relay started");
    relay.signal("TERM");
    assert_eq!(relay.end().0, Some(1));
}

#[test]
fn strict_requires_drain() {
    let db = Fixture::new();
    for until in ["", "--once", "--for 1s"] {
        db.run_line(&format!("relay --to null --strict {until}")).failed_with(2, &["--drain"]);
    }
}

#[test]
fn a_job_fails_if_it_ends_with_its_destination_down() {
    let db = Fixture::new();
    let receiver = Receiver::new();
    db.enqueue_one(&["--event-type", "order.paid"]);
    let job = |options: &str| db.run_line(&format!("relay --to {} {options}", receiver.url("/")));

    receiver.refuse("/", 503, None);
    for options in ["--once", "--for 3s", "--once --outboxes out*"] {
        job(options).failed_with(1, &["is unavailable"]);
        db.run_line("retry --all --yes").succeeded();
    }
    receiver.accept("/");
    job("--once").succeeded();
    assert_eq!(receiver.requests().len(), 1);
}
