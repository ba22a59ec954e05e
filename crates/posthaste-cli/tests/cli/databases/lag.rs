//! The lag of an outbox whose overdue message is hidden among many that wait on purpose.

use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::support::{Fixture, HttpRelay, Ui};

const YEAR_SECONDS: f64 = 365.0 * 86_400.0;

/// Schedules messages in the order of their numbers. They were enqueued years ago.
fn schedule(db: &Fixture, rows: usize) {
    let created = db.time("1600000000");
    db.generate(rows, &[("created_at", &created), ("next_attempt_at", &db.time("2100000000 + n"))]);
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
    schedule(db, 15_000);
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
    assert!(db.run(&["doctor"]).stdout.contains("more than a minute"));

    db.sql("DELETE FROM outbox WHERE event_type = '11000'");
    assert_eq!(lag(&db.status()), (0.0, false));
}

#[test]
fn a_lower_bound_is_marked_and_does_not_look_healthy() {
    let db = Fixture::new();
    schedule(&db, 201_000);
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
