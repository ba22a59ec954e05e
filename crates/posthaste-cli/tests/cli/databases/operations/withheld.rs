//! `retry` and `redrive` send a scheduled or cancelled message only on request.

use posthaste_test_macros::matrix;

use super::{enqueue, listed, ok, run};
use crate::support::{Fixture, field};

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn retry_takes_a_scheduled_message_only_by_its_id_or_state(db: &Fixture) {
    let first = enqueue(db, "first --aggregate order/7 --delay 30d");
    enqueue(db, "second --delay 30d");
    enqueue(db, "failed --delay 30d");
    db.sql("UPDATE outbox SET last_error = 'refused' WHERE event_type = 'failed'");

    assert_eq!(ok(db, "retry --all"), "retried 1 message\n");
    assert_eq!(field(&db.drain(), "event_type"), ["failed"]);
    for filter in ["--all", "--aggregate order/7", "--event-type *", "--state waiting", "--state pending"] {
        let result = run(db, &format!("retry {filter}"));
        assert!(result.stderr.contains("--state scheduled"), "{filter}: {result:?}");
        assert_eq!(result.succeeded(), "retried 0 messages\n", "{filter}");
    }

    for (selection, expected) in [(first.as_str(), "first"), ("--state scheduled", "second")] {
        ok(db, &format!("retry {selection}"));
        assert_eq!(field(&db.drain(), "event_type"), [expected]);
    }
}

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn redrive_takes_a_cancelled_message_only_by_its_id_or_state(db: &Fixture) {
    enqueue(db, "bad");
    db.dead_letter_bad_messages();
    let first = enqueue(db, "first --aggregate order/7");
    enqueue(db, "second");
    ok(db, "cancel --all");

    assert_eq!(ok(db, "redrive --all"), "redriven 1 message\n");
    assert_eq!(field(&db.drain(), "event_type"), ["bad"]);
    for filter in ["--all", "--aggregate order/7", "--event-type *", "--state dead", "--error cancelled"] {
        let result = run(db, &format!("redrive {filter}"));
        assert!(result.stderr.contains("--state cancelled"), "{filter}: {result:?}");
        assert_eq!(result.succeeded(), "redriven 0 messages\n", "{filter}");
    }

    for (selection, expected) in [(first.as_str(), "first"), ("--state cancelled", "second")] {
        ok(db, &format!("redrive {selection}"));
        assert_eq!(field(&db.drain(), "event_type"), [expected]);
    }
}

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn a_redriven_reminder_keeps_its_due_time(db: &Fixture) {
    let id = enqueue(db, "reminder --aggregate order/7 --delay 30d");
    let due = db.show(&id)["next_attempt_at"].clone();
    assert!(due.is_string());

    for selection in [id.as_str(), "--state cancelled"] {
        ok(db, &format!("cancel {id}"));
        assert_eq!(db.show(&id)["last_error"], "cancelled by an operator");
        ok(db, &format!("redrive {selection}"));
        let shown = db.show(&id);
        assert_eq!(shown["next_attempt_at"], due);
        assert!(!shown.to_string().contains("due at"), "{shown}");
    }

    assert_eq!(ok(db, "retry --all"), "retried 0 messages\n");
    assert!(db.drain().is_empty());
    assert_eq!(listed(db, "--state scheduled"), "reminder");
}

#[matrix(sqlite, postgres, mysql, extended(mariadb))]
fn a_reminder_that_became_due_while_it_was_cancelled_is_ready(db: &Fixture) {
    let id = enqueue(db, "reminder --delay 30d");
    ok(db, &format!("cancel {id}"));
    let long_ago = db.pick("1577836800000", "2020-01-01T00:00:00.5+02:00", "2020-01-01 00:00:00.500000");
    db.sql(&format!("UPDATE outbox SET last_error = 'cancelled by an operator, due at {long_ago}'"));

    ok(db, &format!("redrive {id}"));
    assert_eq!(field(&db.drain(), "event_type"), ["reminder"]);
}
