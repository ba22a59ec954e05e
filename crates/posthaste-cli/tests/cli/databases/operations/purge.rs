//! What `purge` says about the messages that it keeps or frees.

use posthaste_test_macros::matrix;
use serde_json::Value;

use super::{enqueue, listed, run};
use crate::support::Fixture;

/// Gives `customer/7` a dead letter that parks it, a message behind that and a reminder. `customer/8` is only parked.
fn park(db: &Fixture) {
    enqueue(db, "published --aggregate customer/7");
    db.drain();
    enqueue(db, "bad --aggregate customer/7");
    enqueue(db, "bad --aggregate customer/8");
    let refusing = posthaste_test_support::Receiver::new();
    refusing.refuse("/", 413, None);
    run(db, &format!("relay --drain --on-dead park --to {}", refusing.url("/")));

    enqueue(db, "behind --aggregate customer/7");
    enqueue(db, "reminder --aggregate customer/7 --delay 30d");
}

/// The warnings of a command, which must be both printed and in its JSON.
fn warnings(db: &Fixture, line: &str) -> String {
    let result = run(db, &format!("{line} --json"));
    let stderr = result.stderr.clone();
    let report: Value = serde_json::from_str(&result.succeeded()).unwrap();
    let all: Vec<_> = report["warnings"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
    assert!(all.iter().all(|warning| stderr.contains(warning)), "{stderr}");
    all.join("\n")
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn purge_names_the_messages_that_stay_and_the_key_that_continues(db: &Fixture) {
    const PENDING: &str = "leaves 2 pending messages";
    const DEAD: &str = "leaves 1 dead letter";
    const FREED: &str = "customer/7 will continue";
    park(db);

    for (filter, expected) in [
        ("--aggregate customer/7 --dry-run", &[PENDING, DEAD][..]),
        ("--aggregate customer/7 --state published --dry-run", &[]),
        ("--aggregate customer/7 --older-than 1d --include-dead --dry-run", &[]),
        ("--aggregate customer/8 --include-dead --dry-run", &[]),
        ("--event-type bad --include-dead --dry-run", &[FREED]),
        ("--older-than 1ms --include-dead --dry-run", &[FREED]),
        ("--aggregate customer/7 --include-dead --dry-run", &[PENDING, FREED]),
        ("--aggregate customer/7 --include-dead", &[PENDING, FREED]),
    ] {
        let found = warnings(db, &format!("purge {filter}"));
        assert_eq!(found.lines().count(), expected.len(), "{filter}: {found}");
        assert!(expected.iter().all(|part| found.contains(part)), "{filter}: {found}");
    }
    assert_eq!(listed(db, "--aggregate customer/7"), "behind reminder");
}

#[test]
fn an_unattended_purge_by_age_names_the_key_that_continues() {
    let db = Fixture::new();
    park(&db);
    assert_eq!(warnings(&db, "purge --older-than 1ms"), "");
    assert!(warnings(&db, "purge --older-than 1ms --include-dead").contains("customer/7 will continue"));
}
