//! The metrics, `status` and the dashboard say which destination is behind.

use posthaste_test_macros::matrix;
use serde_json::Value;

use super::Pair;
use crate::support::{Fixture, HttpRelay, Ui, numbered_lines, until_matches};

const LAG: &str = "lag_seconds";
const LAG_SHARED: &str = "lag_shared";
const BACKLOG: &str = "backlog_messages";
const DEAD: &str = "dead_messages";

fn series(metric: &str, destination: &str) -> String {
    format!("posthaste_destination_{metric}{{destination=\"{destination}\"}}")
}

fn start(pair: &Pair, options: &str) -> HttpRelay {
    let line = format!("relay --http 127.0.0.1:0 --count-every 20ms {options}");
    let relay = HttpRelay::new(pair.fixture.start(&pair.arguments(line.trim())));
    relay.until_ready();
    relay
}

fn until_behind(relay: &HttpRelay, destination: &str, backlog: f64) {
    relay.until_metric(&series(BACKLOG, destination), backlog);
    relay.until_metric_matches("positive", &series(LAG, destination), |lag| lag > 0.0);
}

fn status_of(pair: &Pair, name: &str) -> Value {
    let status = pair.fixture.status();
    status["destinations"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap().clone()
}

/// The dashboard's row of a destination.
fn row(pair: &Pair, name: &str) -> String {
    let page = Ui::new(pair.fixture.start(&["ui", "--no-password", "--listen", "0"])).send("GET /relays", "");
    page.split("<tr>").find(|row| row.contains(&format!("<strong>{name}</strong>"))).expect(&page).to_owned()
}

/// An outbox with three messages, in which one destination is paused.
fn with_paused(fixture: Fixture, name: &str) -> Pair {
    let pair = Pair::new(fixture);
    pair.ok("migrate");
    pair.ok("relay --drain");
    pair.ok(&format!("pause {name}"));
    pair.fixture.enqueue(&numbered_lines(3, 3));
    pair
}

#[matrix(sqlite, extended(postgres), slow(mysql, mariadb))]
fn only_the_paused_destination_is_behind(fixture: Fixture) {
    let pair = with_paused(fixture, "b");
    let relay = start(&pair, "");
    relay.until_metric(&series(BACKLOG, "a"), 0.0);
    relay.until_metric(&series(LAG, "a"), 0.0);
    until_behind(&relay, "b", 3.0);
    relay.until_metric(&series(LAG_SHARED, "b"), 0.0);
    assert_eq!(status_of(&pair, "a")["lag_seconds"], 0.0);
    assert!(status_of(&pair, "b")["lag_seconds"].as_f64().unwrap() > 0.0);

    until_matches("all lanes are leased", || pair.ok("status"), |text| !text.contains("without a relay"));
    let lanes = &status_of(&pair, "b")["lanes"];
    let row = row(&pair, "b");
    assert!(row.contains("state=backlog&amp;destination=b\">3<"), "{row}");
    assert!(row.contains(&format!("\"Lanes\">{lanes} of {lanes}<")), "{row}");

    pair.ok("cancel --destination b --yes");
    relay.until_metric(&series(DEAD, "b"), 3.0);
    relay.until_metric(&series(DEAD, "a"), 0.0);
    relay.until_metric(&series(LAG, "b"), 0.0);
}

#[test]
fn a_message_in_backoff_is_lag_and_a_scheduled_one_is_not() {
    let pair = with_paused(Fixture::new(), "b");
    pair.ok("relay --drain");
    let backoff = "UPDATE outbox_to_b__branch SET attempts = 1, last_error = 'HTTP 500', next_attempt_at = created_at + 3600000";
    rusqlite::Connection::open(pair.fixture.database()).unwrap().execute_batch(backoff).unwrap();
    pair.fixture.enqueue_one(&["--event-type", "e", "--delay", "1h"]);
    let relay = start(&pair, "");
    relay.until_metric("posthaste_messages{state=\"waiting\"}", 4.0);
    until_behind(&relay, "b", 4.0);
    relay.until_metric(&series(LAG, "a"), 0.0);
}

#[test]
fn messages_that_have_not_moved_count_for_every_destination() {
    let pair = with_paused(Fixture::new(), "(fan-out)");
    let stopped = status_of(&pair, "a");
    assert_eq!((&stopped["backlog"], &stopped["shared"]), (&3.into(), &true.into()), "{stopped}");
    let relay = start(&pair, "");
    for (name, is_shared) in [("(fan-out)", 0.0), ("a", 1.0), ("b", 1.0)] {
        until_behind(&relay, name, 3.0);
        relay.until_metric(&series(LAG_SHARED, name), is_shared);
    }
}

#[test]
fn a_stranded_destination_is_behind_until_it_is_gone() {
    let pair = with_paused(Fixture::new(), "b");
    pair.ok("relay --drain");
    pair.route(&["a"], "");
    let relay = start(&pair, "");
    until_behind(&relay, "b", 3.0);
    until_matches("b lacks lanes", || pair.ok("status"), |text| text.contains("without a relay at: b\n"));
    assert!(row(&pair, "b").contains("warn\">0 of 1<"));

    pair.ok("cancel --destination b --yes");
    pair.ok("discard --destination b --all --yes");
    let is_gone = |text: &String| [LAG, BACKLOG, DEAD].iter().all(|it| !text.contains(&series(it, "b")));
    until_matches("b is gone", || relay.get("/metrics").1, is_gone);
    assert!(!pair.ok("status").contains("without a relay"));
}

#[test]
fn destinations_without_a_branch_share_their_backlog_until_one_is_left() {
    let pair = Pair::new(Fixture::new());
    pair.route(&["a"], &format!("event_type = 'for-a'\n[[routes]]\nto = 'b'\n{}", pair.destination("b")));
    pair.ok("relay --drain");
    pair.fixture.enqueue(&numbered_lines(3, 3));
    let id = pair.fixture.enqueue_one(&["--event-type", "e"]);
    pair.ok(&format!("cancel {id}"));
    let relay = start(&pair, "--serve a");
    until_behind(&relay, "b", 3.0);
    relay.until_metric(&series(LAG_SHARED, "b"), 1.0);
    relay.until_metric(&series(LAG_SHARED, "(shared)"), 0.0);
    relay.until_metric(&series(DEAD, "(shared)"), 1.0);
    assert!(!relay.get("/metrics").1.contains(&series(DEAD, "b")), "an unknown count is not zero");
    until_matches("b lacks lanes", || pair.ok("status"), |text| text.contains("without a relay at: b\n"));
    relay.process.signal("TERM");
    relay.process.end();

    pair.ok("pause b");
    pair.route(&["b"], "");
    let relay = start(&pair, "");
    until_behind(&relay, "b", 3.0);
    relay.until_metric(&series(DEAD, "b"), 1.0);
    assert_eq!(relay.get("/metrics").1.matches("posthaste_destination_lag_seconds{").count(), 1);
}

#[test]
fn the_only_destination_without_a_branch_has_the_dead_letters_of_the_outbox() {
    let pair = Pair::new(Fixture::new());
    pair.route(
        &["a", "b"],
        &format!("event_type = 'listed'\n[[routes]]\nto = 'c'\n{}", pair.destination("c")),
    );
    pair.ok("migrate");
    pair.receiver.refuse("/c", 400, None);
    pair.fixture.enqueue_one(&["--event-type", "e"]);
    let relay = start(&pair, "--max-attempts 1 --grace-period 0s");
    for (name, dead) in [("c", 1.0), ("a", 0.0), ("(shared)", 0.0)] {
        relay.until_metric(&series(DEAD, name), dead);
    }
}

#[test]
fn a_plain_outbox_reports_as_default() {
    let fixture = Fixture::new();
    fixture.drain();
    fixture.ok(&["pause", "default"]);
    fixture.enqueue(&numbered_lines(3, 3));
    let relay = HttpRelay::start(&fixture, &[]);
    until_behind(&relay, "default", 3.0);
    assert_eq!(relay.get("/metrics").1.matches("posthaste_destination_lag_seconds{").count(), 1);
}

#[test]
fn the_text_of_status_omits_an_unused_name_and_a_move_that_keeps_up() {
    let pair = Pair::new(Fixture::new());
    pair.fixture.drain();
    pair.ok("migrate");
    let _relay = start(&pair, "");

    for text in [pair.ok("status"), pair.fixture.ok(&["status"])] {
        assert!(text.contains("\na ") && !text.contains("fan-out") && !text.contains("default"), "{text}");
    }
    assert_eq!(status_of(&pair, "default")["state"], "no_relay");
    assert_eq!(status_of(&pair, "(fan-out)")["relays"], 1);

    pair.ok("pause (fan-out)");
    let text = pair.ok("status");
    assert!(text.contains("the move into the branches has been paused"), "{text}");
}
