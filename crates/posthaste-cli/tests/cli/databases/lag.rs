//! The lag of an outbox whose overdue message is hidden among many that wait on purpose.

use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::support::{Fixture, HttpRelay, Ui, value_of};

const YEAR_SECONDS: f64 = 365.0 * 86_400.0;

/// Schedules messages in the order of their numbers, from this many hours on. They were enqueued years ago.
fn schedule(db: &Fixture, rows: usize, hours: u32) {
    let due = db.time_from_now(&format!("{hours} * 3600 + n / 10"));
    let created = db.time("1600000000");
    db.generate(rows, &[("created_at", &created), ("next_attempt_at", &due)]);
}

fn fail(db: &Fixture, number: usize) {
    db.sql(&format!("UPDATE outbox SET last_error = 'refused' WHERE event_type = '{number}'"));
}

fn lag(status: &Value) -> (f64, bool) {
    (status["lag_seconds"].as_f64().unwrap(), status["lag_capped"].as_bool().unwrap())
}

fn assert_years_late(status: &Value) {
    assert!(matches!(lag(status), (YEAR_SECONDS.., false)), "{status}");
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb), fixture = many_lanes)]
fn a_retry_is_found_after_many_scheduled_messages(db: &Fixture) {
    schedule(db, 15_000, 48);
    assert_eq!(lag(&db.status()), (0.0, false));
    fail(db, 14_999);
    assert_years_late(&db.status());
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb), fixture = many_lanes)]
fn a_ready_message_is_found_after_many_blocked_ones(db: &Fixture) {
    let delay = format!("CASE WHEN n = 0 THEN {} END", db.time("2100000000"));
    let key = "CASE WHEN n < 11000 THEN 0 ELSE n END";
    db.generate(
        11_001,
        &[("created_at", &db.time("1600000000")), ("aggregate_id", key), ("next_attempt_at", &delay)],
    );
    assert_years_late(&db.status());
    assert!(db.status()["oldest_ready_age_seconds"].as_f64().unwrap() > YEAR_SECONDS);
    let days = (lag(&db.status()).0 / 86_400.0).floor();
    let doctor = db.run(&["doctor"]).stdout;
    assert!(
        [days, days + 1.0].iter().any(|days| doctor.contains(&format!("has waited for {days}d"))),
        "{doctor}"
    );

    db.sql("DELETE FROM outbox WHERE event_type = '11000'");
    assert_eq!(lag(&db.status()), (0.0, false));
}

#[test]
fn a_lower_bound_is_marked_and_does_not_look_healthy() {
    let db = Fixture::new();
    schedule(&db, 201_000, 2);
    fail(&db, 200_999);

    let relay = HttpRelay::start(&db, &[]);
    relay.until_ready();
    relay.until_metric("posthaste_lag_capped", 1.0);
    relay.until_metric("posthaste_destination_lag_capped{destination=\"default\"}", 1.0);
    let status = db.status();
    assert_eq!([lag(&status), lag(&status["destinations"][0])], [(0.0, true); 2]);
    for text in [db.ok(&["status"]), db.run(&["doctor"]).stdout, Ui::start(&db, &[]).send("GET /", "")] {
        assert!(text.contains("the lag is a lower bound") && text.contains("status --exact"), "{text}");
    }

    assert_years_late(&db.ok(&["status", "--exact", "--json"]).parse().unwrap());
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn reminders_make_the_lag_unknown_only_within_the_retry_cap(db: &Fixture) {
    schedule(db, 220_000, 48);
    fail(db, 219_999);

    let relay = HttpRelay::start(db, &[]);
    relay.until_metric("posthaste_lag_capped", 0.0);
    relay.until_metric("posthaste_destination_due_messages{destination=\"default\"}", 0.0);
    assert_eq!(lag(&db.status()), (0.0, false));
    assert_years_late(&db.ok(&["status", "--exact", "--json"]).parse().unwrap());
    assert_eq!(db.run_line("list --state failed --timeout 1ms --json").stdout.lines().count(), 1);

    let patient = HttpRelay::start(db, &["--retry-cap", "4d"]);
    patient.until_metric("posthaste_lag_capped", 1.0);
    db.wait_for_status("the relay has reported its retry cap", |status| lag(status).1);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn a_relay_remembers_a_distant_retry_until_it_is_repaired(db: &Fixture) {
    schedule(db, 20_000, 48);
    fail(db, 19_999);
    let relay = HttpRelay::start(db, &[]);
    let metric = "posthaste_lag_seconds";
    relay.until_metric_matches("the retry is found", metric, |lag| lag > YEAR_SECONDS);
    let first = value_of(&relay.get("/metrics").1, metric).unwrap();
    relay.until_metric_matches("its lag grows", metric, |lag| lag > first + 1.0);

    // Only a new wide search could find the second retry.
    fail(db, 19_998);
    db.run_line("cancel --event-type 19999 --yes").succeeded();
    relay.until_metric(metric, 0.0);
    assert_years_late(&db.status());
}
