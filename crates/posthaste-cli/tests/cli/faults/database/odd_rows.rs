//! Rows with unusual values, which producers can store with plain SQL.

use posthaste_test_macros::{matrix, needs, slow_repeat};
use posthaste_test_support::Cluster;

use crate::support::{Engine, Fixture, json_lines, postgres_sql, through_branches};

/// Assignments after which a message is still due.
fn deliverable(engine: Engine) -> Vec<&'static str> {
    let mysql = [
        "attempt_count = -5",
        "attempt_count = 2147483647",
        "created_at = '0000-00-00', updated_at = '0000-00-00', processed_at = '0000-00-00'",
        "next_attempt_at = '0000-00-00'",
        "next_attempt_at = '2020-02-31'",
        "next_attempt_at = '2020-00-00'",
        "last_error = 'x', next_attempt_at = '0000-00-00', created_at = '0000-00-00'",
        "last_error = 'x', next_attempt_at = '2020-02-31', processed_at = '0000-00-00'",
        "event_type = X'61EDA080', content_type = X'EDA080', last_error = X'EDA080'",
        "aggregate_type = X'EDA080', aggregate_id = X'EDA080'",
        "event_type = '', aggregate_type = ''",
        "tombstone = 7, parked = -3",
        "headers = '[1]'",
        "id = X'FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF'",
        "id = X'00'",
    ];
    let mut assignments = vec!["idempotency_key = ''", r#"headers = '{"": null, "a": [1e300]}'"#];
    match engine {
        Engine::Postgres => assignments.extend([
            "attempts = -5",
            "attempts = 2147483647",
            "created_at = 'infinity', processed_at = 'infinity'",
            "created_at = '-infinity', processed_at = '-infinity'",
            "created_at = '4000-01-01 BC'",
            "created_at = '294000-01-01'",
            "next_attempt_at = '-infinity'",
            "last_error = 'x', next_attempt_at = '-infinity', created_at = '-infinity'",
            "last_error = 'x', next_attempt_at = '4000-01-01 BC', processed_at = 'infinity'",
            "last_error = 'x', next_attempt_at = '2020-01-01', processed_at = '294276-01-01'",
        ]),
        Engine::Sqlite => assignments.extend([
            "attempts = -5",
            "attempts = 'many', created_at = 'today', status_at = 1.5",
            "created_at = 9223372036854775807",
            "next_attempt_at = -9223372036854775808",
            "next_attempt_at = 1.5",
            "last_error = X'ff', next_attempt_at = 1.5, created_at = 'today', status_at = 'x'",
            "last_error = 'x', next_attempt_at = -1, status_at = -9223372036854775807",
            "event_type = X'ff00', aggregate_id = CAST(X'fe' AS TEXT), content_type = X'ff', headers = X'ff'",
            "payload = 1",
            "id = upper(id)",
            "id = 'order 17'",
            "seq = -7",
        ]),
        Engine::MySql => assignments.extend(mysql),
        Engine::MariaDb => assignments.extend(mysql.into_iter().chain(["headers = '{'", "headers = ''"])),
    }
    assignments
}

/// Assignments after which a message is not due.
fn undeliverable(engine: Engine) -> &'static [&'static str] {
    match engine {
        Engine::Postgres => &["next_attempt_at = 'infinity'", "status = 1, processed_at = '-infinity'"],
        Engine::Sqlite => &["next_attempt_at = 'tomorrow'", "status = 'new'", "status = 1, status_at = 'x'"],
        Engine::MySql | Engine::MariaDb => {
            &["next_attempt_at = '9999-12-31'", "status = 9", "status = 1, processed_at = '0000-00-00'"]
        }
    }
}

/// Statements after which a session accepts the assignments.
fn lenient(engine: Engine) -> &'static str {
    match engine {
        Engine::Sqlite => "PRAGMA ignore_check_constraints = 1;",
        Engine::Postgres => "",
        Engine::MySql => "SET sql_mode = 'ALLOW_INVALID_DATES';",
        Engine::MariaDb => "SET sql_mode = 'ALLOW_INVALID_DATES', check_constraint_checks = 0;",
    }
}

/// Enqueues a message for each assignment.
fn enqueue_with(db: &Fixture, assignments: &[&str]) {
    db.enqueue(&crate::support::numbered_lines(assignments.len(), assignments.len()));
    for (key, assignment) in assignments.iter().enumerate() {
        db.sql(&format!(
            "{} UPDATE outbox SET {assignment} WHERE aggregate_id = '{key}'",
            lenient(db.engine)
        ));
    }
}

#[matrix(sqlite, postgres, mysql, mariadb, fixture = many_lanes)]
fn unusual_rows_pass_a_branch_unchanged(db: &Fixture) {
    let mut due = deliverable(db.engine);
    due.retain(|assignment| !assignment.contains("= 2147483647"));
    enqueue_with(db, &due);
    let drain = || {
        let mut lines = db.drain();
        lines.sort_by_key(|line| line["id"].to_string());
        lines
    };
    let direct = drain();
    assert_eq!(direct.len(), due.len());

    let lenient = lenient(db.engine);
    db.sql(&format!("{lenient} UPDATE outbox SET status = 0"));
    for (key, assignment) in due.iter().enumerate().filter(|(_, it)| it.starts_with("next_attempt_at")) {
        db.sql(&format!("{lenient} UPDATE outbox SET {assignment} WHERE aggregate_id = '{key}'"));
    }
    through_branches(|| assert_eq!(drain(), direct));
}

#[matrix(sqlite, postgres, mysql, mariadb, fixture = many_lanes)]
fn unusual_rows_stop_neither_the_relay_nor_any_command(db: &Fixture) {
    let lenient = lenient(db.engine);
    let due = deliverable(db.engine);
    enqueue_with(db, &[&due[..], undeliverable(db.engine)].concat());
    db.ok(&["status", "--exact"]);
    db.ok(&["list"]);
    db.ok(&["purge", "--older-than", "1d", "--include-dead"]);
    let listed = db.list(&["--state", "ready"]);
    assert_eq!(listed.len(), due.len());
    for message in &listed {
        let id = message["id"].as_str().unwrap();
        assert_eq!(db.show(id)["id"], id);
    }

    let published = db.drain();
    // A message that has used up its attempts is dead-lettered.
    let exhausted = db.list(&["--state", "dead"]);
    assert!(exhausted.iter().all(|message| message["attempts"] == i32::MAX), "{exhausted:?}");
    assert_eq!(published.len() + exhausted.len(), due.len());
    assert!(published.iter().all(|message| message["idempotency_key"].is_null()));
    let tombstones = published.iter().filter(|message| message["payload"].is_null()).count();
    assert_eq!(tombstones, due.iter().filter(|assignment| assignment.contains("tombstone")).count());
    assert_eq!(db.status()["ready"], 0);

    db.sql(&format!("{lenient} UPDATE outbox SET status = -1"));
    let dead = db.list(&["--state", "dead"]).len();
    db.ok(&["redrive", "--event-type", "*"]);
    assert_eq!(db.drain().len(), dead);
    db.sql(&format!("{lenient} UPDATE outbox SET status = -1"));
    db.ok(&["discard", "--all-dead"]);
    assert!(db.list(&[]).is_empty());
}

#[needs(own_postgres)]
#[slow_repeat(through_branches)]
#[test]
fn postgres_with_sql_ascii_delivers_text_that_is_not_utf8() {
    let (cluster, fixture) = (Cluster::start(&[]), Fixture::bare());
    postgres_sql(&cluster.url("postgres"), "CREATE DATABASE raw ENCODING 'SQL_ASCII' TEMPLATE template0");
    let url = cluster.url("postgres").replace("/postgres?", "/raw?");
    let ok = |arguments: &[&str]| fixture.ok(&[arguments, &["--database-url", &url]].concat());
    ok(&["migrate"]);
    postgres_sql(
        &url,
        r"INSERT INTO outbox (event_type, aggregate_type, aggregate_id, content_type, idempotency_key, last_error, headers)
          SELECT t, t, t, t, t, t, jsonb_build_object('h', t) FROM convert_from('\x61ff', 'SQL_ASCII') t",
    );
    let listed = json_lines(&ok(&["list", "--json"]));
    ok(&["show", listed[0]["id"].as_str().unwrap()]);
    let published = fixture.drain_at(&url);
    assert_eq!(published[0]["headers"]["headers"], "{\"h\": \"a\u{fffd}\"}");
    assert_eq!(published[0]["event_type"], "a\u{fffd}");
    assert_eq!(published[0]["idempotency_key"], "0x61ff");
}
