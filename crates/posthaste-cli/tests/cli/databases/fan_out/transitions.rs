//! Fan-out is turned on, turned off and renamed while relays run.

use posthaste_test_macros::{matrix, needs};

use super::{Pair, stop};
use crate::support::{Engine, Fixture, HttpRelay, check_numbered, until};

const STRANDED_AT_B: &str = r#"posthaste_stranded_messages{destination="b"}"#;

/// Leaves the first 20 messages in both branches.
fn fill_branches(pair: &Pair) {
    for line in ["migrate", "relay --drain", "pause a", "pause b"] {
        pair.ok(line);
    }
    pair.send_numbered(0..20);
    for line in ["relay --drain", "resume a", "resume b"] {
        pair.ok(line);
    }
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn the_first_destination_gets_everything_through_a_rollout_and_its_rollback(pair: &Pair) {
    pair.ok("migrate");
    pair.ok("relay --drain");
    let url = pair.receiver.url("/a");
    let start_old = || HttpRelay::start(&pair.fixture, &["--to", &url, "--name", "old", "--lease", "20s"]);
    let old = start_old();
    pair.send_numbered(0..20);
    pair.await_messages("a", 20);

    pair.receiver.refuse("/b", 503, None);
    let mut new = pair.start_routed("--lease 20s --name new");
    new.process.wait_for_log("waiting until the relay old has stopped");
    stop(old);
    pair.send_numbered(20..120);
    pair.await_messages("a", 120);

    let mut old = start_old();
    old.process.wait_for_log("waiting until the relay new has stopped");
    stop(new);
    pair.send_numbered(120..140);
    pair.await_messages("a", 140);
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
    pair.fixture.wait_for_status("the lease has expired", |status| {
        status["relays"][0]["lease_left_seconds"].is_null()
    });
    pair.send_numbered(0..50);
    pair.ok("relay --drain");
    pair.send_numbered(50..100);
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
    pair.send_numbered(20..40);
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
    let old = pair.start_routed("--lease 1m");
    until("the old relay has the lanes", || old.readiness().1["lanes_held"] == 3);
    pair.route(&["a", "c"], "");
    let mut new = pair.start_routed("--lease 1m");
    new.process.wait_for_log("waiting until the relay");

    pair.send_numbered(0..20);
    pair.await_messages("a", 20);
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
    pair.send_numbered(20..40);
    // `explain` finds no message until the relay has moved one into the branch.
    until("a message is in the branch", || {
        !pair.fixture.list(&["--state=ready", "--destination=a"]).is_empty()
    });
    until("the pause is explained", || explain("a").contains("posthaste resume default"));
    pair.fixture.ok(&["resume", "default"]);
    pair.await_messages("a", 40);

    // Its lease stays valid.
    relay.process.signal("KILL");
    let alone = pair.fixture.run(&["relay", "--drain", "--to", &pair.receiver.url("/b")]);
    alone.failed_with(2, &["would take some away", "define b beside"]);
    assert_eq!(pair.counts(), [40, 0]);
}
