//! Fan-out is turned on, turned off and renamed while relays run.

use std::ops::Range;

use posthaste_test_macros::{matrix, needs};

use super::Pair;
use crate::support::{Engine, Fixture, HttpRelay, check_numbered, numbered_lines, until};

const STRANDED_AT_B: &str = r#"posthaste_stranded_messages{destination="b"}"#;

fn send(pair: &Pair, numbers: Range<usize>) {
    let lines = numbered_lines(numbers.end, 10);
    pair.fixture.enqueue(&lines.lines().skip(numbers.start).collect::<Vec<_>>().join("\n"));
}

fn start_routed(pair: &Pair, options: &str) -> HttpRelay {
    let line = format!("relay --http 127.0.0.1:0 {options}");
    HttpRelay::new(pair.fixture.start(&pair.arguments(&line)))
}

fn stop(relay: HttpRelay) {
    relay.process.signal("TERM");
    assert_eq!(relay.process.end().0, Some(0));
}

/// Waits until a destination has this many different messages.
fn await_messages(pair: &Pair, name: &str, count: usize) {
    until(&format!("{name} has {count} messages"), || {
        let ids = pair.received(name).into_iter().map(|line| line["id"].to_string());
        ids.collect::<std::collections::BTreeSet<_>>().len() == count
    });
}

/// Leaves the first 20 messages in both branches.
fn fill_branches(pair: &Pair) {
    for line in ["migrate", "relay --drain", "pause a", "pause b"] {
        pair.ok(line);
    }
    send(pair, 0..20);
    for line in ["relay --drain", "resume a", "resume b"] {
        pair.ok(line);
    }
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn the_first_destination_gets_everything_through_a_rollout_and_its_rollback(pair: &Pair) {
    pair.ok("migrate");
    pair.ok("relay --drain");
    let url = pair.receiver.url("/a");
    let mut old = HttpRelay::start(&pair.fixture, &["--to", &url, "--name", "old", "--lease", "20s"]);
    send(pair, 0..20);
    await_messages(pair, "a", 20);

    pair.receiver.refuse("/b", 503, None);
    let new = start_routed(pair, "--lease 20s");
    pair.fixture.wait_for_status("the old relay has left the outbox", |status| {
        let relays = status["relays"].as_array().unwrap();
        relays.iter().any(|it| it["name"] == "old" && it["destinations"] == serde_json::json!(["a"]))
            && relays.len() == 2
    });
    send(pair, 20..120);
    await_messages(pair, "a", 120);
    old.until_ready();

    stop(new);
    send(pair, 120..140);
    await_messages(pair, "a", 140);
    assert_eq!(check_numbered(&pair.received("a"), 140), 0);
    old.until_metric(STRANDED_AT_B, 100.0);
    old.process.wait_for_log("the branch of b has pending messages");
    for command in [&["status"][..], &["doctor", "--to", &url]] {
        let output = format!("{:?}", pair.fixture.run(command));
        assert!(
            output.contains("messages wait in the branch of b") && !output.contains("branch:"),
            "{output}"
        );
    }

    stop(old);
    pair.receiver.accept("/b");
    pair.ok("retry --all --yes");
    pair.ok("relay --drain");
    assert_eq!(pair.counts(), [140, 100]);
}

#[needs(postgres)]
#[test]
fn a_relay_that_was_frozen_during_a_rollout_overtakes_nothing_on_postgres() {
    let pair = &Pair::new(Fixture::on(Engine::Postgres));
    for line in ["migrate", "relay --drain", "pause a"] {
        pair.ok(line);
    }
    // With another address, it publishes from the outbox.
    let alias = pair.receiver.url("/a").replace("127.0.0.1", "localhost");
    let old = HttpRelay::start(&pair.fixture, &["--to", &alias, "--lease", "3s"]);
    old.until_ready();
    old.process.signal("STOP");
    send(pair, 0..50);
    pair.ok("relay --drain");
    send(pair, 50..100);
    old.process.signal("CONT");
    old.until_unready("--to-name");

    pair.ok("resume a");
    pair.ok("relay --drain");
    check_numbered(&pair.received("a"), 100);
}

#[test]
fn a_relay_that_cannot_tell_its_branch_names_the_setting() {
    let pair = &Pair::new(Fixture::new());
    fill_branches(pair);
    send(pair, 20..40);
    let moved = pair.receiver.url("/moved");
    let mut relay = HttpRelay::start(&pair.fixture, &["--to", &moved]);
    relay.until_unready("--to-name NAME");
    assert_eq!(relay.readiness().1["reasons"].as_array().unwrap().len(), 1);
    relay.process.wait_for_log("--to-name NAME");
    stop(relay);
    assert!(pair.fixture.run(&["doctor", "--to", &moved]).stdout.contains("--to-name NAME"));

    let drain = |url: &str, name| pair.fixture.run(&["relay", "--drain", "--to", url, "--to-name", name]);
    drain(&moved, "").failed_with(2, &["--to-name NAME", "a or b"]);
    drain(&moved, "mistyped").failed_with(2, &["no destination named mistyped", "a or b"]);
    drain(&pair.receiver.url("/a"), "b").failed_with(2, &["has the address of a"]);
    let doctor = pair.fixture.run(&["doctor", "--to", &pair.receiver.url("/a"), "--to-name", "b"]).stdout;
    assert!(doctor.contains("has the address of a") && !doctor.contains("cancel"), "{doctor}");
    pair.fixture.run(&pair.arguments("relay --to-name a")).failed_with(2, &["applies only to --to"]);
    assert_eq!(pair.receiver.received(), 0);

    let resolved = drain(&moved, "a");
    assert!(resolved.stderr.contains("the branch of b has pending messages"), "{resolved:?}");
    assert_eq!(check_numbered(&pair.received("moved"), 40), 0);
}

#[test]
fn a_running_relay_reports_what_an_old_one_leaves_under_a_former_name() {
    let pair = &Pair::new(Fixture::new());
    for line in ["migrate --add-branch c", "relay --drain", "pause b"] {
        pair.ok(line);
    }
    let mut old = start_routed(pair, "--lease 1m");
    until("the old relay has the lanes", || old.readiness().1["lanes_held"] == 3);
    pair.route(&["a", "c"], "");
    // The new branch is in use already, so the old relay keeps the lanes when the new one starts.
    pair.ok("relay --drain");
    old.process.wait_for_log("starting again");
    until("the old relay has the lanes again", || old.readiness().1["lanes_held"] == 3);
    let mut new = start_routed(pair, "--lease 1m");
    new.until_metric(STRANDED_AT_B, 0.0);

    send(pair, 0..20);
    await_messages(pair, "a", 20);
    stop(old);
    new.until_metric(STRANDED_AT_B, 20.0);
    new.process.wait_for_log("posthaste cancel --destination b");
    pair.ok("cancel --destination b --yes");
    new.until_metric(STRANDED_AT_B, 0.0);
}

#[test]
fn the_advice_after_a_rollback_takes_nothing_from_the_first_destination() {
    let pair = &Pair::new(Fixture::new());
    fill_branches(pair);
    let explain = |name| pair.fixture.ok(&["explain", "--state=ready", "--destination", name]);
    assert!(!explain("b").contains("relay --to"));

    let mut relay = HttpRelay::start(&pair.fixture, &["--to", &pair.receiver.url("/a"), "--lease", "5m"]);
    relay.process.wait_for_log("new messages go only to the branch of a");
    relay.until_ready();
    let advice = explain("b");
    assert!(advice.contains("define b beside") && !advice.contains("relay --to"), "{advice}");

    until("the branch is empty", || pair.fixture.list(&["--state=ready", "--destination=a"]).is_empty());
    pair.fixture.ok(&["pause", "default"]);
    until("the relay has paused", || relay.readiness().1.to_string().contains("paused"));
    send(pair, 20..40);
    // `explain` finds no message until the relay has moved one into the branch.
    until("a message is in the branch", || {
        !pair.fixture.list(&["--state=ready", "--destination=a"]).is_empty()
    });
    until("the pause is explained", || explain("a").contains("posthaste resume default"));
    pair.fixture.ok(&["resume", "default"]);
    await_messages(pair, "a", 40);

    // Its lease stays valid.
    relay.process.signal("KILL");
    let alone = pair.fixture.run(&["relay", "--drain", "--to", &pair.receiver.url("/b")]);
    alone.failed_with(2, &["would take some away", "define b beside"]);
    assert_eq!(pair.counts(), [40, 0]);
}
