//! A receiver that fails partially, or with a status that does not indicate an outage.

use posthaste_test_macros::tier;
use posthaste_test_support::Receiver;
use serde_json::json;

use crate::support::{Fixture, Running, numbered_lines};

fn start(fixture: &Fixture, url: &str) -> Running {
    let five_quick_attempts = ["--retry-base=1ms", "--max-attempts=5"];
    let relay = ["relay", "--lease=5m", "--publish-timeout=2m", "--to", url];
    fixture.start(&[&relay[..], &five_quick_attempts].concat())
}

/// Stops the relay and returns its log.
fn stop(relay: Running) -> String {
    relay.signal("TERM");
    let (code, _, log) = relay.end();
    assert_eq!(code, Some(0), "{log}");
    log
}

#[tier(extended)]
#[test]
fn a_failing_path_delays_no_other() {
    for (status, retry_after) in [(503, None), (429, Some(3600))] {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        receiver.refuse("/e", status, retry_after);
        fixture.enqueue(&numbered_lines(2_000, 2_000));
        let relay = start(&fixture, &receiver.url("/{event_type}"));
        fixture.wait_for_status("failing", |_| receiver.refused("/e") > 0);
        fixture.enqueue(&format!("{}\n", json!({ "event_type": "healthy" })).repeat(20));
        fixture.wait_for_status("delivering to the healthy path", |_| receiver.requests().len() == 20);
        stop(relay);
        assert_eq!(fixture.status()["dead"], 0);
    }
}

#[tier(extended)]
#[test]
fn an_error_for_every_request_dead_letters_nothing_and_keeps_the_order() {
    for status in [400, 401, 404, 409, 412, 422, 500] {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        receiver.refuse("/", status, None);
        fixture.enqueue(&numbered_lines(100, 1));
        let relay = start(&fixture, &receiver.url("/"));
        fixture.wait_for_status("past the attempt limit", |_| receiver.refused("/") > 5);
        receiver.accept("/");
        fixture.wait_for_status("drained", |status| receiver.requests().len() == 100 || status["dead"] != 0);
        let log = stop(relay);
        assert_eq!(fixture.status()["dead"], 0, "{log}");
        assert!(log.lines().count() < 20, "{log}");
        let requests = receiver.requests();
        let numbers =
            requests.iter().map(|request| str::from_utf8(&request.body).unwrap().parse::<usize>().unwrap());
        assert!(numbers.eq(0..100));
    }
}

#[tier(extended)]
#[test]
fn retry_after_is_honoured_with_any_status() {
    for status in [413, 403, 500, 422] {
        let (fixture, receiver) = (Fixture::new(), Receiver::new());
        receiver.refuse("/e", status, Some(3600));
        fixture.enqueue(&numbered_lines(1, 1));
        let relay = start(&fixture, &receiver.url("/{event_type}"));
        fixture.wait_for_status("failing", |_| receiver.refused("/e") > 0);
        // By the time this message is due, a retry that ignored the header would have happened.
        fixture.enqueue_one(&["--event-type", "later", "--delay", "1s"]);
        fixture.wait_for_status("past the delay", |_| !receiver.requests().is_empty());
        stop(relay);
        assert_eq!((receiver.refused("/e"), fixture.status()["dead"].as_u64()), (1, Some(0)), "{status}");
    }
}
