//! Pending messages that have failed: how the commands and the dashboard name them, and how they are retried.

use posthaste_test_macros::matrix;
use posthaste_test_support::Receiver;
use serde_json::{Value, json};

use crate::support::{Fixture, Ui, doctor, field, json_lines};

const GROUPS: [&str; 4] = ["--state", "failed", "--group-by", "error"];

fn counts(groups: &[Value]) -> Value {
    groups.iter().map(|it| json!([it["count"], it["event_type"], it["error"], it["capped"]])).collect()
}

/// 50 failed `order.paid`, of which 10 are due, 3 failed `<b>*`, and then reminders that are due later.
fn incident(db: &Fixture, reminders: usize) {
    db.generate(
        53 + reminders,
        &[
            ("event_type", "CASE WHEN n < 50 THEN 'order.paid' WHEN n < 53 THEN '<b>*' ELSE 'reminder' END"),
            ("last_error", "CASE WHEN n < 50 THEN 'HTTP 422' WHEN n < 53 THEN 'no <i>' END"),
            ("created_at", &db.time("1600000000")),
            ("next_attempt_at", &db.time("CASE WHEN n < 10 THEN 1600000000 ELSE 2100000000 + n END")),
        ],
    );
}

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn failed_messages_are_named_and_retried_without_the_scheduled_ones(db: &Fixture) {
    incident(db, 5);
    let expected = json!([[50, "order.paid", "HTTP 422", false], [3, "<b>*", "no <i>", false]]);
    assert_eq!(counts(&db.list(&GROUPS)), expected);
    assert_eq!(counts(db.status()["failed_groups"].as_array().unwrap()), expected);
    assert_eq!(json_lines(&db.ok(&["explain", "--json"]))[0]["group"]["count"], 50);
    assert!(db.ok(&["list", "--group-by", "error"]).contains("order.paid"));
    assert!(db.list(&["--group-by", "error"]).is_empty(), "programs expect only dead letters");

    for command in ["status", "explain", "doctor"] {
        let result = db.run(&[command]);
        let text = result.stdout + &result.stderr;
        for part in [
            "50 pending order.paid messages have failed: HTTP 422",
            "retry --state failed",
            "keep_error_body",
        ] {
            assert!(text.contains(part) && !text.contains("no key is blocked"), "{command}: {text}");
        }
    }

    assert!(db.run_line("redrive --all --dry-run").stderr.contains("retry --state failed"));
    let all = db.run_line("retry --all --dry-run --json");
    let report = &json_lines(&all.stdout)[0];
    assert_eq!([&report["matched"], &report["scheduled"]], [53, 0]);

    let retried =
        db.ok(&["retry", "--state", "failed", "--event-type", "order.paid", "--exact-error", "HTTP 422"]);
    assert_eq!(retried, "retried 50 messages\n");
    assert_eq!(field(&db.drain(), "event_type"), ["order.paid"; 50]);

    db.ok(&["cancel", "--state", "failed"]);
    db.ok(&["redrive", "--state", "cancelled"]);
    assert_eq!(db.status()["failed"], 0, "a redriven message has not failed again");
    assert!(db.list(&["--state", "failed"]).is_empty());
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb), fixture = many_lanes)]
fn a_capped_count_is_marked_and_different_errors_of_a_type_are_summarized(db: &Fixture) {
    let (created, due) = (db.time("1600000000"), db.time("2100000000"));
    db.generate(
        10_500,
        &[
            ("event_type", "'e'"),
            ("last_error", "n % 7"),
            ("created_at", &created),
            ("next_attempt_at", &due),
        ],
    );

    let status = db.ok(&["status"]);
    assert!(
        status.contains("at least 10000 pending e messages have failed with 7 different errors"),
        "{status}"
    );
    assert!(db.ok(&["status", "--exact"]).contains("\n10500 pending e messages"));
    let groups = db.list(&[&GROUPS[..], &["--error=3", "--timeout=forever"]].concat());
    assert_eq!(counts(&groups), json!([[1_500, "e", "3", false]]));
}

#[test]
fn failures_are_found_beside_more_scheduled_messages_than_are_examined() {
    let db = Fixture::new();
    incident(&db, 201_000);
    let status = db.status();
    assert_eq!((&status["failed"], &status["failed_capped"]), (&json!(53), &json!(true)));
    assert_eq!(counts(&db.list(&GROUPS))[0], json!([50, "order.paid", "HTTP 422", false]));
    Ui::start(&db, &[]).wait_for("/", |page| page.contains("the counts are partial"));
}

#[test]
fn the_dashboard_retries_one_group() {
    let db = Fixture::new();
    incident(&db, 5);
    let ui = Ui::start(&db, &[]);
    let page = ui.send("GET /", "");
    assert!(page.contains("keep_error_body") && !page.contains("<b>") && !page.contains("<i>"), "{page}");

    let links: Vec<_> = page.split('"').filter(|text| text.contains("actions/retry")).collect();
    assert_eq!(links.len(), 2, "{page}");
    for (link, count) in links.into_iter().zip([50, 3]) {
        let query = link.split_once('?').unwrap().1.replace("&amp;", "&");
        let preview = ui.send(&format!("GET /actions/retry?{query}"), "");
        assert!(preview.contains(&format!("Retry {count} messages?")), "{preview}");

        let form = preview.split('"').find(|text| text.contains("confirmed=")).unwrap();
        ui.send(
            &format!("POST /actions/retry?{}", form.split_once('?').unwrap().1.replace("&amp;", "&")),
            "",
        );
        ui.wait_for("/activity", |page| page.contains(&format!("{count} messages retried")));
        assert_eq!(db.drain().len(), count);
    }
}

#[test]
fn the_file_from_init_makes_a_failing_type_a_target_but_splits_no_batch() {
    let (db, receiver) = (Fixture::new(), Receiver::new());
    db.ok(&["init", "--to", &receiver.url("/events")]);
    let checked = doctor(&db, "--config posthaste.toml");
    let finding = checked.find("destination", "ok").unwrap().to_string();
    assert!(
        finding.contains("its path and credentials are not checked") && !finding.contains("available"),
        "{finding}"
    );

    db.enqueue(&"{\"event_type\":\"a\"}\n{\"event_type\":\"b\"}\n".repeat(3));
    db.run_line("relay --config posthaste.toml --drain --set destinations.main.batch_size=10").succeeded();
    assert_eq!(receiver.requests().len(), 1);

    db.enqueue(&"{\"event_type\":\"bad\",\"headers\":{\"reply-status\":\"500\"}}\n".repeat(5));
    let _relay = db.start(&["relay", "--config", "posthaste.toml"]);
    db.wait_for_status("the failing type", |status| {
        let mut destinations = status["destinations"].as_array().unwrap().iter();
        status["failed"] == 5 && destinations.any(|it| it["targets"][0]["name"] == "bad")
    });
}

#[test]
fn explain_states_a_shared_error_once() {
    let db = Fixture::new();
    let due = format!("CASE WHEN n < 10 THEN {} END", db.time_from_now("3600"));
    let error = "CASE WHEN n < 10 THEN 'out of stock' END";
    db.generate(
        30,
        &[
            ("event_type", "'e'"),
            ("aggregate_id", "n % 10"),
            ("last_error", error),
            ("next_attempt_at", &due),
        ],
    );

    let overview = db.ok(&["explain"]);
    assert_eq!(overview.matches(": 2 messages blocked by ").count(), 10, "{overview}");
    assert_eq!(overview.matches(": out of stock").count(), 1, "{overview}");
    let messages = db.ok(&["explain", "--state", "failed"]);
    for cause in ["out of stock", "No relay is running"] {
        assert_eq!(messages.matches(cause).count(), 1, "{messages}");
    }
    assert_eq!(db.ok(&["explain", "--json"]).matches("Last error: out of stock").count(), 10);

    let cancel = overview.lines().find_map(|line| line.split_once("or: posthaste ")).unwrap().1;
    db.run_line(cancel).succeeded();
    assert_eq!(db.status()["ready"], 20);
}

#[test]
fn the_dashboard_colours_the_failures_and_separates_the_scheduled_messages() {
    let db = Fixture::new();
    incident(&db, 7);
    let ui = Ui::start(&db, &[]);
    let parts = [
        r#"warn" aria-label="Failed messages""#,
        r#"neutral" aria-label="Dead-lettered""#,
        "Backlog</h2><strong>53<",
        "Scheduled<strong>7<",
    ];
    ui.wait_for("/", |page| parts.iter().all(|part| page.contains(part)));

    let page = ui.send(&format!("GET /messages/{}", field(&db.list(&[]), "id")[0]), "");
    let places = [">Key<", ">State<", ">Payload<", ">Explanation<"].map(|part| page.find(part).unwrap());
    assert!(places.is_sorted(), "{page}");
}

#[test]
fn explain_names_an_unrouted_message_before_a_failed_one() {
    let db = Fixture::new();
    // A redrive or a replay can put a message before one that has failed.
    db.generate(
        2,
        &[
            ("event_type", "CASE WHEN n = 0 THEN 'unrouted' ELSE 'e' END"),
            ("aggregate_id", "'7'"),
            ("last_error", "CASE WHEN n = 1 THEN 'refused' END"),
            ("next_attempt_at", &format!("CASE WHEN n = 1 THEN {} END", db.time_from_now("3600"))),
        ],
    );
    let config =
        db.file("routes.toml", "destinations.a.to = 'stdout'\n[[routes]]\nevent_type = 'e'\nto = 'a'");

    let lines = json_lines(&db.ok(&["explain", "--json", "--aggregate", "order/7", "--config", &config]));
    assert_eq!(lines[0]["cause"], "no_route");
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn explain_names_a_redriven_message_before_a_failed_one_if_it_is_stuck_too(db: &Fixture) {
    db.drain();
    db.generate(
        2,
        &[
            ("aggregate_id", "'7'"),
            ("last_error", "CASE WHEN n = 1 THEN 'refused' END"),
            ("next_attempt_at", &format!("CASE WHEN n = 1 THEN {} END", db.time_from_now("3600"))),
        ],
    );
    let cause = || json_lines(&db.ok(&["explain", "--json", "--aggregate", "order/7"]))[0]["cause"].clone();
    assert_eq!(cause(), "no_relay");

    db.ok(&["pause", "default"]);
    assert_eq!(cause(), "paused");
}
