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
    pair.fixture.run(&pair.arguments("relay --drain --max-attempts 1"));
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

    let ui =
        Ui::new(pair.fixture.start(&["ui", "--listen", "0", "--refresh", "100ms", "--time-limit", "2m"]));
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
