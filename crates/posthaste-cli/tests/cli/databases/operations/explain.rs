//! `explain` names each cause, and the commands that it prints resolve it.

use posthaste_test_macros::matrix;

use super::{UNKNOWN_ID, enqueue, every_state, field, listed, objects, ok, run};
use crate::support::Fixture;

fn causes(fixture: &Fixture, selection: &str) -> String {
    field(objects(fixture, &format!("explain {selection}"))[0]["findings"].as_array().unwrap(), "cause")
        .join(" ")
}

fn run_first_suggestion(fixture: &Fixture, selection: &str) {
    let text = ok(fixture, &format!("explain {selection}"));
    ok(fixture, text.lines().find_map(|line| line.split_once("run: posthaste ")).unwrap().1);
}

#[matrix(sqlite, postgres, slow(mysql, mariadb), fixture = many_lanes)]
fn a_stuck_key_is_explained_and_resolved(db: &Fixture) {
    assert!(ok(db, "explain").starts_with("no key is blocked"));
    every_state(db);
    let second = enqueue(db, "second --aggregate order/7");
    enqueue(db, "parking --aggregate cart/1 --delay 1d");
    let parked = enqueue(db, "parked --aggregate cart/1");
    db.sql("UPDATE outbox SET last_error = 'refused' WHERE event_type = 'parking'");
    assert_eq!(causes(db, "--aggregate cart/1"), "backoff no_relay");
    // MySQL has a column for parking. The others park a key with a dead row that has a retry time.
    let flag = if db.url().starts_with("mysql") { ", parked = TRUE" } else { "" };
    db.sql(&format!("UPDATE outbox SET status = -1{flag} WHERE event_type = 'parking'"));
    assert_eq!(causes(db, &parked), "blocked parked no_relay");
    assert_eq!(causes(db, &second), "blocked delayed no_relay");
    assert_eq!(objects(db, &format!("explain {second}"))[0]["blocker"]["event_type"], "delayed");
    assert_eq!(causes(db, "--idempotency-key pay-42"), "published");
    assert_eq!(causes(db, "--aggregate order/404"), "idle");
    run(db, &format!("explain {second} {UNKNOWN_ID}")).failed_with(1, &[UNKNOWN_ID]);

    let keys = objects(db, "explain");
    assert_eq!(field(&keys, "aggregate"), ["order/7", "cart/1"]);
    assert_eq!([&keys[0]["blocked"], &keys[1]["blocked"]], [2, 1]);
    run_first_suggestion(db, "");
    run_first_suggestion(db, &parked);
    db.drain();
    assert_eq!(listed(db, "--state pending"), "");
}

#[matrix(sqlite, extended(mysql), slow(postgres, mariadb), fixture = many_lanes)]
fn pauses_and_routes_are_explained(db: &Fixture) {
    db.file(
        "routes.toml",
        "[destinations.orders]\nto = 'null'\n[[routes]]\nevent_type = 'order.*'\nto = 'orders'\n",
    );
    run(db, "pause orders").failed_with(2, &["hint: ", "first relay"]);
    ok(db, "relay --config routes.toml --drain");
    run(db, "pause ordres").failed_with(2, &["closest name is `orders`"]);
    assert_eq!(objects(db, "pause orders")[0]["changed"], true);
    let _relay = db.start(&["relay", "--config", "routes.toml", "--lease", "2m", "--quiet"]);
    db.wait_for_status("leased", |status| status["lanes"]["leased"] != 0);
    let (paused, unrouted) = (enqueue(db, "order.paid"), enqueue(db, "user.created"));
    assert_eq!(causes(db, &format!("{paused} --config routes.toml")), "paused");
    assert_eq!(causes(db, &format!("{unrouted} --config routes.toml")), "no_route");
    assert_eq!(causes(db, &format!("{unrouted} --config routes.toml --route *=orders")), "paused");
    run_first_suggestion(db, &paused);
    db.wait_for_status("resumed", |status| status["ready"] == 1);
}

#[test]
fn suggested_commands_act_on_the_explained_outbox() {
    let fixture = Fixture::new();
    let other = "--database-url sqlite:other.db --table events";
    for command in ["migrate", "enqueue --event-type later --aggregate order/7 --delay 1d"] {
        ok(&fixture, &format!("{command} {other}"));
    }
    let selection = format!("--aggregate order/7 {other}");
    run_first_suggestion(&fixture, &selection);
    assert_eq!(causes(&fixture, &selection), "no_relay");
    assert!(ok(&fixture, &format!("explain {selection}")).contains("relay --to DESTINATION"));
}

#[test]
fn control_characters_in_messages_are_escaped() {
    let db = super::doctor::sqlite();
    every_state(&db);
    db.sql("UPDATE outbox SET aggregate_id = char(27) || '[2J' WHERE aggregate_id = '7'; UPDATE outbox SET last_error = char(27) || '[2J'");
    for line in ["explain", "explain --state blocked", "list --group-by error"] {
        let text = ok(&db, line);
        assert!(text.contains("[2J") && !text.contains('\x1b'), "{text}");
    }
}
