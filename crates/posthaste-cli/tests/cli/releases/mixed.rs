//! Each released binary alongside the current one. `./test full mixed` builds them and runs these tests.

mod aged;
mod deletions;

use std::fs::{self, File};
use std::process::Stdio;

use posthaste_test_macros::{matrix, needs};
use serde_json::{Value, json};

use super::branches::{CONFIG, DESTINATIONS, webhooks};
use super::configuration::check_configuration;
use super::interface::{interface_of, recorded_interface};
use super::{ADD_INDEX, Binary, CURRENT, FIRST_RELEASE, has_adoption, has_fan_out, is_at_least, releases};
use crate::support::{
    EVENTS, Engine, Fixture, Running, check_numbered, field, json_lines, numbered_lines, until, until_matches,
};

fn released_binary(release: &str) -> String {
    let directory = std::env::var("POSTHASTE_TEST_RELEASED_BINARIES");
    format!("{}/posthaste-{release}", directory.expect("POSTHASTE_TEST_RELEASED_BINARIES is not set"))
}

fn stop(relay: Running) {
    relay.signal("TERM");
    let (code, _, log) = relay.end();
    assert_eq!(code, Some(0), "{log}");
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binary"]
fn a_rolling_upgrade_and_a_rollback_lose_nothing(engine: Engine) {
    let database = engine.key();
    for release in releases() {
        let fixture = &Fixture::bare_on(engine);
        let (old, new) =
            (Binary { path: &released_binary(release), fixture }, Binary { path: CURRENT, fixture });
        let output = || File::options().create(true).append(true).open(fixture.path("published")).unwrap();
        let messages = numbered_lines(2_000, 100);
        let mut messages = messages.split_inclusive('\n');
        let mut produce = || {
            for service in [&old, &new] {
                assert!(!service.ok(&["migrate"]).contains("applied"));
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
        assert_eq!(new.ok(&["migrate", "--add", "history"]), "added history\n");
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
}

/// Each version creates one branch. Both then move and publish messages, together and alone.
#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binary"]
fn both_versions_share_branches(engine: Engine) {
    for release in releases().filter(|release| has_fan_out(release)) {
        let fixture = &Fixture::bare_on(engine);
        let old = Binary { path: &released_binary(release), fixture };
        let new = Binary { path: CURRENT, fixture };
        let receivers = webhooks(fixture);
        let start = |binary: &Binary<'_>| binary.start(&["relay", CONFIG], Stdio::null());
        let messages = numbered_lines(400, 20);
        let messages: Vec<_> = messages.split_inclusive('\n').collect();
        let produce = |round: usize| {
            old.enqueue(&messages[round * 100..][..100].concat());
            until("the round is published", || receivers[0].received() >= (round + 1) * 100);
        };

        old.ok(&["migrate", "--add-branch", DESTINATIONS[0]]);
        new.ok(&["migrate", CONFIG]);
        let old_relay = start(&old);
        produce(0);

        let new_relay = start(&new);
        fixture.wait_for_status("shared by both relays", |status| {
            status["relays"].as_array().unwrap().len() == 2
        });
        produce(1);

        // The pause leaves copies that the new version has made to the old one.
        stop(old_relay);
        new.ok(&["pause", DESTINATIONS[1]]);
        produce(2);

        stop(new_relay);
        old.ok(&["resume", DESTINATIONS[1]]);
        let old_relay = start(&old);
        produce(3);
        until("the backlog is published", || receivers[1].received() >= 400);
        stop(old_relay);

        for receiver in &receivers {
            let lines = receiver.requests().into_iter().map(|request| {
                json!({
                    "id": request.headers["webhook-id"],
                    "aggregate_id": request.headers["x-outbox-aggregate-key"],
                    "payload": str::from_utf8(&request.body).unwrap(),
                })
            });
            assert_eq!(check_numbered(&lines.collect::<Vec<_>>(), 400), 0, "duplicates");
        }
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binary"]
fn the_release_works_on_new_tables(engine: Engine) {
    for release in releases() {
        let fixture = &Fixture::bare_on(engine);
        let old = Binary { path: &released_binary(release), fixture };
        fixture.ok(&ADD_INDEX);
        assert_eq!(old.ok(&["migrate"]), "up to date\n");
        old.ok(&["enqueue", "--event-type", "e", "--idempotency-key", "k"]);
        assert_eq!(json_lines(&old.ok(&["relay", "--drain"]))[0]["idempotency_key"], "k");
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
#[ignore = "needs the released binary"]
fn each_version_reads_the_reports_of_the_other(engine: Engine) {
    for release in releases().filter(|release| has_adoption(release)) {
        let fixture = &Fixture::bare_on(engine);
        let (old, new) =
            (Binary { path: &released_binary(release), fixture }, Binary { path: CURRENT, fixture });
        old.ok(&["migrate"]);
        old.ok(&["enqueue", "--event-type", "e"]);
        let url = format!("http://127.0.0.1:{}", posthaste_testkit::reserve_port());
        for (writer, reader) in [(&old, &new), (&new, &old)] {
            let relay = writer.start(&["relay", "--lease=3s", "--to", &url], Stdio::null());
            let status = || serde_json::from_str::<Value>(&reader.ok(&["status", "--json"])).unwrap();
            until_matches("the outage", status, |it| {
                it["destinations"][0]["outage"].to_string().contains("connection refused")
            });
            stop(relay);
        }
    }
}

#[needs(postgres, mysql, mariadb)]
#[test]
#[ignore = "needs the released binary"]
fn both_versions_serve_a_table_that_either_has_adopted() {
    for release in releases().filter(|release| has_adoption(release)) {
        let old = released_binary(release);
        for engine in [Engine::Sqlite, Engine::Postgres, Engine::MySql, Engine::MariaDb] {
            println!("{engine:?}");
            share_an_adopted_table(&Fixture::bare_on(engine), &old, CURRENT);
            share_an_adopted_table(&Fixture::bare_on(engine), CURRENT, &old);
        }
    }
}

/// The first version adopts a table. The second one joins as a relay of many outboxes, takes over, and undoes the adoption.
fn share_an_adopted_table(db: &Fixture, first: &str, second: &str) {
    let fixture = &db;
    let (first, second) = (Binary { path: first, fixture }, Binary { path: second, fixture });
    let output = || File::options().create(true).append(true).open(fixture.path("published")).unwrap();
    let published = || json_lines(&fs::read_to_string(fixture.path("published")).unwrap());
    // The type is too long for the outbox, so the trigger stores it in a header for the relay to restore.
    let topic = "x".repeat(200);
    let produce = |round: usize| {
        let row = |n: usize| format!("('{topic}', 'k{}', '{}')", n % 20, n / 20);
        let rows: Vec<_> = (round * 100..(round + 1) * 100).map(row).collect();
        db.execute(&format!("INSERT INTO events (topic, account, body) VALUES {}", rows.join(", ")));
    };

    first.ok(&["migrate"]);
    db.create_events("events");
    produce(0);
    first.ok(&format!("adopt {EVENTS}").split_whitespace().collect::<Vec<_>>());
    let relay = first.start(&["relay"], output());
    let successor = second.start(&["relay", "--outboxes", "outbox"], output());
    fixture
        .wait_for_status("shared by both relays", |status| status["relays"].as_array().unwrap().len() == 2);
    produce(1);
    stop(relay);
    produce(2);
    until("everything is published", || published().len() >= 300);
    stop(successor);
    assert_eq!(check_numbered(&published(), 300), 0, "duplicates");
    assert_eq!(field(&published(), "event_type"), [topic.as_str(); 300]);

    second.ok(&["adopt", "--from", "events", "--undo"]);
    produce(3);
    assert_eq!(db.value("SELECT count(*) FROM events WHERE state = 'new'"), "100");
}

#[test]
#[ignore = "needs the released binary"]
fn the_recorded_interface_matches_the_release() {
    for release in releases() {
        let binary = released_binary(release);
        check_configuration(&binary, release, |_| true);

        let actual = interface_of(&binary);
        let mut recorded = recorded_interface();
        recorded.retain(|_, since| is_at_least(release, since));
        let missing: Vec<_> = recorded.keys().filter(|entry| !actual.contains(*entry)).collect();
        assert!(missing.is_empty(), "{release} lacks these recorded entries: {missing:#?}");

        let line =
            |entry: &String| format!("{} {entry}\n", recorded.get(entry).map_or(release, String::as_str));
        let path = format!("{}/interface-{release}.txt", env!("CARGO_TARGET_TMPDIR"));
        fs::write(&path, actual.iter().map(line).collect::<String>()).unwrap();
        assert_eq!(actual.len(), recorded.len(), "{path} has entries that are not recorded");
    }
}
