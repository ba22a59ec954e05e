//! Each released binary alongside the current one. `./test full mixed` builds them and runs these tests.

use std::fs::{self, File};

use super::interface::{check_configuration, interface_of};
use super::{ADD_INDEX, Binary, CURRENT, FIRST_RELEASE, recorded, releases};
use crate::support::{Fixture, Running, check_numbered, json_lines, numbered_lines};

fn released_binary(release: &str) -> String {
    let directory = std::env::var("POSTHASTE_TEST_RELEASED_BINARIES");
    format!("{}/posthaste-{release}", directory.expect("POSTHASTE_TEST_RELEASED_BINARIES is not set"))
}

fn stop(relay: Running) {
    relay.signal("TERM");
    let (code, _, log) = relay.end();
    assert_eq!(code, Some(0), "{log}");
}

on_each_database!(
    #[ignore = "needs the released binary"]
    a_rolling_upgrade_and_a_rollback_lose_nothing
);

fn a_rolling_upgrade_and_a_rollback_lose_nothing(fixture: &Fixture, database: &str, release: &str) {
    let (old, new) = (Binary { path: &released_binary(release), fixture }, Binary { path: CURRENT, fixture });
    let output = || File::options().create(true).append(true).open(fixture.path("published")).unwrap();
    let messages = numbered_lines(2_000, 100);
    let mut messages = messages.split_inclusive('\n');
    let mut produce = || {
        for service in [&old, &new] {
            assert_eq!(service.ok(&["migrate"]), "up to date\n");
            service.enqueue(&messages.by_ref().take(200).collect::<String>());
        }
        fixture.wait_for_status("drained", |status| status["ready"] == 0);
    };

    old.ok(&["migrate"]);
    let old_relay = old.start(&["relay"], output());
    produce();

    let new_relay = new.start(&["relay"], output());
    fixture.wait_for_status("shared by both relays", |status| {
        let relays = status["relays"].as_array().unwrap();
        relays.len() == 2 && (database == "sqlite" || relays.iter().all(|relay| relay["lanes"] == 32))
    });
    produce();

    assert_eq!(new.ok(&ADD_INDEX), "added idempotency-key-index\n");
    produce();

    if matches!(database, "mysql" | "mariadb") {
        let expected = if release == FIRST_RELEASE { "added sequence\n" } else { "up to date\n" };
        assert_eq!(new.ok(&["migrate", "--add", "sequence"]), expected);
    }
    stop(old_relay);
    produce();

    let old_relay = old.start(&["relay"], output());
    stop(new_relay);
    produce();
    stop(old_relay);

    let published = json_lines(&fs::read_to_string(fixture.path("published")).unwrap());
    assert_eq!(check_numbered(&published, 2_000), 0, "duplicates");
}

on_each_database!(
    #[ignore = "needs the released binary"]
    the_release_works_on_new_tables
);

fn the_release_works_on_new_tables(fixture: &Fixture, _database: &str, release: &str) {
    let old = Binary { path: &released_binary(release), fixture };
    fixture.ok(&ADD_INDEX);
    assert_eq!(old.ok(&["migrate"]), "up to date\n");
    old.ok(&["enqueue", "--event-type", "e", "--idempotency-key", "k"]);
    assert_eq!(json_lines(&old.ok(&["relay", "--drain"]))[0]["idempotency_key"], "k");
}

#[test]
#[ignore = "needs the released binary"]
fn the_recorded_interface_matches_the_release() {
    for release in releases() {
        let binary = released_binary(&release);
        let actual: String = interface_of(&binary).into_iter().map(|entry| entry + "\n").collect();
        let path = format!("{}/interface-{release}.txt", env!("CARGO_TARGET_TMPDIR"));
        fs::write(&path, &actual).unwrap();
        check_configuration(&binary, &release);
        assert!(actual == recorded(&release, "interface.txt"), "the recorded interface differs from {path}");
    }
}
