//! The commands and the dashboard follow a message into its branches.

use posthaste_test_macros::matrix;
use serde_json::Value;

use super::Pair;
use crate::support::{Ui, until};

fn states(message: &Value) -> Vec<String> {
    let describe =
        |it: &Value| format!("{} {} {}", it["destination"], it["state"], it["attempts"]).replace('"', "");
    message["destinations"].as_array().unwrap().iter().map(describe).collect()
}

#[matrix(sqlite, extended(mysql), slow(postgres, mariadb))]
fn dead_letters_and_replays_belong_to_one_destination(pair: &Pair) {
    pair.ok("migrate");
    let id = pair.fixture.enqueue_one(&["--event-type", "e", "--aggregate", "order/7", "--payload", "1"]);
    pair.receiver.refuse("/b", 400, None);
    pair.fixture.run(&pair.arguments("relay --drain --max-attempts 1 --grace-period 0s"));
    let shown = pair.fixture.show(&id);
    assert_eq!((&shown["state"], &shown["payload"]), (&"dead".into(), &"1".into()), "{shown}");
    assert_eq!(states(&shown), ["a processed 0", "b dead 1"]);
    assert!(!shown.to_string().contains("position"), "{shown}");
    assert_eq!(
        states(&serde_json::from_str(&pair.ok(&format!("explain {id} --json"))).unwrap()),
        states(&shown)
    );
    assert!(pair.ok(&format!("explain {id}")).contains("published at a, dead at b"));
    assert_eq!(pair.fixture.list(&["--state", "dead"])[0]["destination"], "b");
    assert_eq!(pair.fixture.status()["dead"], 1);

    let ui = Ui::new(pair.fixture.start(&[
        "ui",
        "--no-password",
        "--listen",
        "0",
        "--refresh",
        "100ms",
        "--time-limit",
        "2m",
    ]));
    let page = ui.send(&format!("GET /messages/{id}"), "");
    assert!(page.contains("Destinations") && page.contains("HTTP 400"), "{page}");
    until("the dead letter is listed", || ui.send("GET /dead", "").contains("HTTP 400"));
    pair.receiver.accept("/b");
    let redrive = format!("POST /actions/redrive?id={id}&destination=b&confirmed=1");
    assert!(ui.send(&redrive, "").starts_with("HTTP/1.1 303"));
    pair.ok("relay --drain");
    assert_eq!(pair.counts(), [1, 1]);

    pair.ok(&format!("replay {id} --destination a"));
    pair.ok("relay --drain");
    assert_eq!(pair.counts(), [2, 1]);
    assert_eq!(
        pair.received("a")[1]["headers"]["x-outbox-position"],
        pair.received("b")[0]["headers"]["x-outbox-position"]
    );
    let unknown = format!("replay {id} --destination c");
    pair.fixture.run(&pair.arguments(&unknown)).failed_with(2, &["c has no branch", "a, b"]);
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn cancel_and_discard_by_key_reach_every_copy(pair: &Pair) {
    let send = |key: &str| pair.fixture.enqueue_one(&["--event-type", "e", "--aggregate", key]);
    pair.ok("migrate");
    pair.ok("relay --drain");
    pair.ok("pause a");
    pair.ok("pause b");
    send("user/1");
    let kept = send("user/2");
    pair.ok("relay --drain");
    send("user/1");
    pair.ok("cancel --aggregate user/1 --yes");
    assert_eq!(pair.fixture.list(&["--state", "dead"]).len(), 3);
    pair.ok("discard --aggregate user/1 --yes");
    pair.ok("resume a");
    pair.ok("resume b");
    pair.ok("relay --drain");
    assert_eq!(pair.counts(), [1, 1]);
    assert!(pair.fixture.list(&[]).iter().all(|line| line["id"] == kept));
    pair.ok("purge --aggregate user/2 --yes");
    assert!(pair.fixture.list(&[]).is_empty());
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn a_replay_for_a_new_destination_says_that_older_messages_are_in_other_branches(pair: &Pair) {
    const WARNING: &str = "only in the branches of a and b";
    let send = |key: &str| pair.fixture.enqueue_one(&["--event-type", "e", "--aggregate", key]);
    let warns = |filter: &str| {
        let result = pair.fixture.run(&pair.arguments(&format!("replay {filter} --dry-run")));
        assert_eq!(result.code, 0, "{result:?}");
        assert_eq!(result.stderr.contains(WARNING), result.stderr.contains("only in the"), "{result:?}");
        result.stderr.contains(WARNING)
    };
    pair.ok("migrate");
    send("order/1");
    pair.ok("relay --drain");

    pair.route(&["a", "b", "search"], "");
    pair.ok("migrate");
    pair.ok("relay --drain");
    assert!(warns("--all --destination search"));

    pair.ok("pause search");
    send("order/2");
    pair.ok("relay --drain");
    assert!(!warns("--aggregate order/2 --destination search"), "its copy is pending");

    pair.ok("resume search");
    pair.ok("relay --drain");
    assert!(warns("--all --destination search"));
    for filter in ["--aggregate order/2 --destination search", "--all --destination a", "--all"] {
        assert!(!warns(filter), "{filter}");
    }

    pair.ok("replay --all");
    pair.ok("relay --drain");
    assert_eq!((pair.counts(), pair.received("search").len()), ([4, 4], 2));
}

#[test]
fn a_replay_does_not_warn_about_messages_that_were_routed_elsewhere() {
    let pair = Pair::on(crate::support::Engine::Sqlite);
    pair.route(&["a", "b"], "event_type = 'order.*'\n[[routes]]\nto = 'a'");
    pair.ok("migrate");
    let warns = |arguments: &[&str]| pair.fixture.run(arguments).stderr.contains("only in the branch of a");
    for event_type in ["user.created", "order.paid", "user.deleted"] {
        pair.fixture.enqueue_one(&["--event-type", event_type]);
        pair.ok("relay --drain");
    }

    assert!(!warns(&pair.arguments("replay --all --destination b --dry-run")));
    // Without the routes, only a message from before the destination's first one is remarkable.
    for (event_type, expected) in [("user.created", true), ("user.deleted", false)] {
        assert_eq!(warns(&["replay", "--event-type", event_type, "--destination", "b"]), expected);
    }
}
