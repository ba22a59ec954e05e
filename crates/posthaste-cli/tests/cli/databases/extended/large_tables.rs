//! What the operator's tools answer beside many pending messages, and how many rows they read for it.

use posthaste_test_macros::matrix;
use serde_json::{Value, json};

use super::rows_read::rows_read;
use crate::support::{Fixture, HttpRelay, Ui, field, json_lines, run_at};

const SMALL: usize = 30_000;
const LARGE: usize = 10 * SMALL;
/// The rows that a command may read besides those that it is about.
const FEW: usize = 5_000;
/// The rows with which MySQL looks for a large open transaction.
const SAMPLE: usize = 20_000;
/// The ids for a second call of `generate` on PostgreSQL.
const OTHER_ID: &str = "overlay(md5('other' || n) PLACING '70008' FROM 13)::uuid";
const DUE_METRIC: &str = "posthaste_destination_due_messages{destination=\"default\"}";

/// Fills the table with `rows` other messages, a failed one, five that it blocks, and three that are ready.
fn fill(db: &Fixture, rows: usize, other_key: &str, other_due: &str) {
    let case = |other: &str, failed: &str, blocked: &str, ready: &str| {
        format!(
            "CASE WHEN n < {rows} THEN {other} WHEN n = {rows} THEN {failed} WHEN n <= {rows} + 5 THEN {blocked} ELSE {ready} END"
        )
    };
    db.generate(
        rows + 9,
        &[
            ("event_type", &case("'other'", "'failed'", "'blocked'", "'ready'")),
            ("aggregate_id", &case(other_key, "'stuck'", "'stuck'", "'free'")),
            ("last_error", &case("NULL", "'refused'", "NULL", "NULL")),
            ("next_attempt_at", &case(other_due, &db.time_from_now("3600"), "NULL", "NULL")),
        ],
    );
}

fn own_key(db: &Fixture) -> &'static str {
    db.pick("n", "n::text", "n")
}

/// Runs a command that may read at most `max_rows`, and returns its output.
fn within(db: &Fixture, max_rows: usize, command: &str) -> String {
    let mut output = String::new();
    let read = rows_read(db, || output = db.ok(&command.split(' ').collect::<Vec<_>>()));
    assert!(read <= max_rows, "{command} read {read} rows, and may read {max_rows}");
    output
}

fn assert_lists(db: &Fixture, max_rows: usize, state: &str, count: usize) {
    let listed = json_lines(&within(db, max_rows, &format!("list --state {state} --json --timeout forever")));
    assert_eq!(field(&listed, "event_type"), vec![state; count]);
}

/// `search` and `summary` are the rows that a search for the failed messages, and a summary of them, may read.
fn check_the_stuck_key(db: &Fixture, search: usize, summary: usize) {
    assert_lists(db, search, "failed", 1);
    assert!(within(db, search, "list --state failed --group-by error").contains("refused"));
    assert_eq!(within(db, search, "retry --state failed --dry-run"), "would retry 1 message\n");
    assert!(within(db, FEW + SAMPLE, "explain --aggregate order/stuck").contains("refused"));

    let first = &json_lines(&within(db, summary, "explain --json"))[0];
    assert_eq!((&first["aggregate"], &first["blocked"]), (&json!("order/stuck"), &json!(5)));
}

fn check_overview(db: &Fixture, figures: &[&str]) {
    let parts = [figures, &["order/stuck", "refused"]].concat();
    Ui::start(db, &["--refresh", "1h"]).wait_for("/", |page| parts.iter().all(|part| page.contains(part)));
}

fn beside_a_backlog(db: &Fixture, rows: usize) {
    fill(db, rows, own_key(db), "NULL");
    check_the_stuck_key(db, FEW, FEW + 2 * SAMPLE);
    assert_eq!(within(db, FEW, "retry --all --dry-run"), "would retry 1 message\n");
    assert_lists(db, 4 * rows + 4 * FEW, "blocked", 5);

    let status = &json_lines(&within(db, rows.min(100_000) + 120_000, "status --json"))[0];
    assert_eq!([&status["ready"], &status["failed"]], [10_000, 1]);
    assert_eq!(status["capped"], json!(["ready", "waiting", "blocked"]));
    assert_eq!(json_lines(&db.ok(&["status", "--exact", "--json"]))[0]["ready"], rows + 3);
    check_overview(db, &["Ready<strong>10,000+<", "Scheduled<strong>0<"]);
}

fn beside_reminders(db: &Fixture, rows: usize, key: &str) {
    fill(db, rows, key, &db.time_from_now(&format!("7200 + n * {}", 90 * 86_400 / rows)));
    let summary = rows.min(200_000) + 130_000;
    let steps = rows / 32_000 + 4;
    // On MySQL, each step first checks whether at most 1,000 rows are scheduled.
    let search = 2 * rows + db.pick(0, 0, steps * 1_200) + FEW;
    // On PostgreSQL, each step of a search for blocked messages reads the reminders twice.
    let blocked = db.pick(0, steps * search, 4 * rows) + FEW;
    // Only reminders with keys leave the summary of the blocked keys partial.
    check_the_stuck_key(db, search, summary + if key == own_key(db) { blocked } else { 0 });
    assert_lists(db, search, "ready", 3);
    assert_lists(db, blocked, "blocked", 5);
    let retried = within(db, search + FEW, "retry --all --dry-run");
    assert_eq!(retried, "would retry 1 message\n");

    let status = &json_lines(&within(db, summary + 60_000, "status --json"))[0];
    assert_eq!([&status["ready"], &status["blocked"], &status["failed"]], [3, 5, 1]);
    assert_eq!(status["lag_capped"], true);
    check_overview(db, &["Backlog</h2><strong>9+<", "Scheduled<strong>10,000+<"]);
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn a_stuck_key_beside_a_backlog(db: &Fixture) {
    beside_a_backlog(db, SMALL);
}

#[matrix(slow(sqlite, postgres, mysql, mariadb))]
fn a_stuck_key_beside_a_large_backlog(db: &Fixture) {
    beside_a_backlog(db, LARGE);
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn a_stuck_key_beside_reminders_with_keys(db: &Fixture) {
    beside_reminders(db, SMALL, own_key(db));
}

#[matrix(slow(sqlite, postgres, mysql, mariadb))]
fn a_stuck_key_beside_many_reminders_with_keys(db: &Fixture) {
    beside_reminders(db, LARGE, own_key(db));
}

#[matrix(postgres, slow(sqlite, mysql, mariadb))]
fn a_stuck_key_beside_reminders_without_keys(db: &Fixture) {
    beside_reminders(db, SMALL, "''");
}

#[matrix(slow(sqlite, postgres, mysql, mariadb))]
fn a_stuck_key_beside_many_reminders_without_keys(db: &Fixture) {
    beside_reminders(db, LARGE, "''");
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn a_stuck_key_is_named_if_it_blocks_only_reminders(db: &Fixture) {
    let due = db.time_from_now("200000");
    fill(db, SMALL, own_key(db), &due);
    db.sql(&format!("UPDATE outbox SET next_attempt_at = {due} WHERE event_type = 'blocked'"));

    for command in ["explain", "explain --timeout forever"] {
        let result = db.run_line(command);
        assert!(result.stdout.contains("5 messages blocked"), "{result:?}");
        assert!(!result.stderr.contains("is partial"), "{result:?}");
    }
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn every_blocked_key_of_a_backlog_is_counted(db: &Fixture) {
    let due = format!("CASE WHEN n < 300 THEN {} END", db.time_from_now("3600"));
    db.generate(SMALL, &[("aggregate_id", "n % 3000"), ("next_attempt_at", &due)]);

    let keys = json_lines(&db.ok(&["explain", "--json", "--limit", "1000", "--timeout", "forever"]));
    assert_eq!(keys.iter().filter(|key| key["blocked"] == 9).count(), 300);
}

/// Generates a backlog and reminders. The key `failed` blocks 40 messages in the middle of the backlog, and the key
/// `delayed` blocks 30. All reminders are due before those blockers, so no search for failed messages finds them early.
fn fill_with_blocked_keys_in_the_middle(db: &Fixture, backlog: usize, reminders: usize) {
    let middle = backlog / 2;
    let key = format!(
        "CASE WHEN n = 0 OR n BETWEEN {middle} AND {middle} + 39 THEN 'failed' \
         WHEN n = 1 OR n BETWEEN {middle} + 40 AND {middle} + 69 THEN 'delayed' ELSE {} END",
        own_key(db)
    );
    let due = format!(
        "CASE WHEN n < 2 THEN {} WHEN n >= {backlog} THEN {} END",
        db.time_from_now("7200"),
        db.time_from_now("3600")
    );
    let error = "CASE WHEN n = 0 THEN 'refused' END";
    db.generate(
        backlog + reminders,
        &[("aggregate_id", &key), ("next_attempt_at", &due), ("last_error", error)],
    );
}

/// The blocked keys that `explain` lists with their counts, and whether it calls the list partial.
fn blocked_keys(db: &Fixture, options: &str) -> (Vec<(String, u64)>, bool) {
    let result = db.run_line(&format!("explain --json {options}"));
    let is_partial = result.stderr.contains("is partial");
    let key = |line: &Value| Some((line["aggregate"].as_str()?.to_owned(), line["blocked"].as_u64()?));
    (json_lines(&result.succeeded()).iter().filter_map(key).collect(), is_partial)
}

fn both_keys() -> Vec<(String, u64)> {
    vec![("order/failed".to_owned(), 40), ("order/delayed".to_owned(), 30)]
}

#[matrix(sqlite, postgres, mysql, slow(mariadb))]
fn the_overview_names_keys_that_are_blocked_in_the_middle_of_a_backlog(db: &Fixture) {
    fill_with_blocked_keys_in_the_middle(db, 22_000, 41_000);
    let names_both = |page: &str| page.contains("order/failed") && page.contains("order/delayed");
    Ui::start(db, &["--refresh", "1h"]).wait_for("/", names_both);
    assert_eq!(blocked_keys(db, "--timeout forever"), (both_keys(), false));
}

#[matrix(sqlite, slow(postgres))]
fn a_partial_list_names_the_keys_that_are_blocked_before_many_reminders(db: &Fixture) {
    fill_with_blocked_keys_in_the_middle(db, 22_000, 70_000);
    assert_eq!(blocked_keys(db, "--timeout 1ms"), (both_keys(), true));
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn the_search_for_blocked_keys_stops_at_its_time_limit(db: &Fixture) {
    let rows = 150_000;
    let due = format!("CASE WHEN n < 1000 THEN {} END", db.time_from_now("3600"));
    db.generate(rows, &[("aggregate_id", "n % 1000"), ("next_attempt_at", &due)]);

    let mut is_partial = false;
    let read = rows_read(db, || is_partial = blocked_keys(db, "--timeout 1ms").1);
    let complete = rows_read(db, || {
        let (keys, is_partial) = blocked_keys(db, "--timeout forever --limit 1000");
        assert!(!is_partial && keys.len() == 1_000 && keys.iter().all(|key| key.1 == 149), "{keys:?}");
    });
    assert!(is_partial && read <= complete / 2, "it read {read} of {complete} rows");
}

#[matrix(sqlite)]
fn only_a_longer_search_finds_a_redriven_message_in_a_backlog(db: &Fixture) {
    fill(db, SMALL, "CASE WHEN n = 0 THEN 'stuck' ELSE n END", "NULL");
    let cause = |timeout| {
        let output = db.ok(&["explain", "--json", "--aggregate", "order/stuck", "--timeout", timeout]);
        json_lines(&output)[0]["cause"].clone()
    };
    assert_eq!([cause("5s"), cause("forever")], ["backoff", "no_relay"]);
}

#[matrix(sqlite, postgres, slow(mysql, mariadb))]
fn a_key_with_a_long_history_is_explained(db: &Fixture) {
    let early_id = db.pick(
        "printf('00000000-0000-7000-9000-%012x', n)",
        "('00000000-0000-7000-8000-' || lpad(to_hex(n), 12, '0'))::uuid",
        "UNHEX(CONCAT('01', LPAD(HEX(n), 30, '0')))",
    );
    // After its time limit, a scan still reads a full step. The history is longer than that.
    db.generate(2 * SMALL, &[("id", early_id), ("aggregate_id", "'stuck'"), ("status", "1")]);
    fill(db, 0, "''", "NULL");

    let cause = || {
        let output = db.ok(&["explain", "--json", "--aggregate", "order/stuck", "--timeout", "1ms"]);
        json_lines(&output)[0]["cause"].clone()
    };
    assert_eq!(cause(), "backoff");

    db.sql("DELETE FROM outbox WHERE event_type = 'blocked'");
    let flag = db.pick("", "", ", parked = TRUE");
    db.sql(&format!("UPDATE outbox SET status = -1{flag} WHERE event_type = 'failed'"));
    assert_eq!(cause(), "parked");
}

// With the aggregate index, each key also has its own search, which would hide the queries of the catalog.
#[matrix(mysql, fixture = lean)]
fn explain_does_not_read_the_catalog_for_each_stuck_key(db: &Fixture) {
    let due = format!("CASE WHEN n < 300 THEN {} END", db.time_from_now("3600"));
    let error = "CASE WHEN n < 300 THEN 'refused' END";
    db.generate(SMALL, &[("aggregate_id", "n % 3000"), ("last_error", error), ("next_attempt_at", &due)]);
    let url = db.mysql().user("SELECT");
    db.mysql().sql("GRANT SELECT ON {}.* TO {}");

    let result = run_at(&url, &["explain", "--timeout", "forever"]);
    assert!(result.stdout.contains("9 messages blocked"), "{result:?}");
    let statements = db.mysql().sql(
        "SELECT SUM(COUNT_STAR) FROM performance_schema.events_statements_summary_by_user_by_event_name \
         WHERE USER = '{}'",
    );
    assert!(statements.parse::<usize>().unwrap() < 200, "it ran {statements} statements");
}

#[matrix(postgres, slow(mysql, mariadb))]
fn a_dashboard_without_a_viewer_does_not_count_the_reminders(db: &Fixture) {
    fill(db, SMALL, own_key(db), &db.time_from_now("200000"));
    db.sql("UPDATE outbox SET status = -1 WHERE event_type = 'ready'");

    // This page starts no query, and shows the dead letters of the first sample.
    let has_sampled = |page: &str| page.contains(r#"<span class="badge bad">3<"#);
    let read = rows_read(db, || Ui::start(db, &["--refresh", "1h"]).wait_for("/activity", has_sampled));
    assert!(read < SMALL + 10_000 + FEW, "it read {read} rows");
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn the_metrics_show_the_progress_of_a_drain(db: &Fixture) {
    db.drain();
    db.ok(&["pause", "default"]);
    db.generate(150_000, &[("event_type", "CASE WHEN n < 90000 THEN 'old' ELSE 'new' END")]);

    let relay = HttpRelay::start(db, &[]);
    relay.until_metric(DUE_METRIC, 100_000.0);
    relay.until_metric("posthaste_destination_due_approximate{destination=\"default\"}", 1.0);

    db.sql("DELETE FROM outbox WHERE event_type = 'old'");
    relay.until_metric(DUE_METRIC, 60_000.0);
    relay.until_metric("posthaste_destination_backlog_messages{destination=\"default\"}", 10_000.0);
}

#[matrix(mysql, slow(mariadb))]
fn a_page_of_frequent_matches_reads_few_rows(db: &Fixture) {
    let key = "CASE WHEN n % 20 = 0 THEN 0 ELSE n END";
    let due = db.time_from_now("200000");
    db.generate(SMALL, &[("event_type", "'blocked'"), ("aggregate_id", key), ("next_attempt_at", &due)]);
    assert_lists(db, SMALL / 2, "blocked", 50);
}

#[matrix(mysql, slow(postgres, mariadb))]
fn status_finds_the_oldest_of_many_due_reminders(db: &Fixture) {
    db.generate(15_000, &[("aggregate_id", "''"), ("next_attempt_at", &db.time_from_now("-60"))]);
    db.sql(&format!("UPDATE outbox SET next_attempt_at = {} WHERE lane = 63", db.time("1600000000")));

    let status = db.status();
    assert!(status["oldest_ready_age_seconds"].as_f64().unwrap() > 1e8, "{status}");
}

#[matrix(postgres)]
fn an_exact_count_finds_the_oldest_ready_message_of_a_backlog(db: &Fixture) {
    // Every key has 2,000 messages. The first key is stuck, and the oldest ready message follows it in its lane.
    let due = format!("CASE WHEN n = 0 THEN {} END", db.time_from_now("3600"));
    db.generate(SMALL, &[("aggregate_id", "n / 2000"), ("next_attempt_at", &due)]);
    let old = db.time("1600000000");
    db.generate(1_000, &[("id", OTHER_ID), ("aggregate_id", "'old-' || n"), ("created_at", &old)]);
    db.sql(
        "DELETE FROM outbox WHERE aggregate_id <> '0' \
         AND (lane = (SELECT min(lane) FROM outbox WHERE aggregate_id = '0')) <> (aggregate_id LIKE 'old-%')",
    );

    let status = db.status();
    assert!(status["capped"][0] == "ready" && status["lag_capped"] == true, "{status}");
    let status = &json_lines(&db.ok(&["status", "--exact", "--json"]))[0];
    assert!(status["oldest_ready_age_seconds"].as_f64().unwrap() > 1e8, "{status}");
}

#[matrix(slow(postgres))]
fn the_cost_of_status_does_not_grow_with_a_blocked_backlog(db: &Fixture) {
    let due = format!("CASE WHEN n < 1000 THEN {} END", db.time_from_now("3600"));
    db.generate(LARGE, &[("aggregate_id", "n % 1000"), ("next_attempt_at", &due)]);
    let read = rows_read(db, || _ = db.status());

    // A slow count is cancelled and repeated with a bitmap scan, so the rows of one count can be read twice.
    // A pass over the backlog would read each new row, which is more than that.
    db.generate(LARGE, &[("id", OTHER_ID), ("aggregate_id", "n % 1000")]);
    within(db, read + LARGE * 5 / 6, "status --json");
}

#[matrix(postgres)]
fn an_exact_count_can_outlast_the_usual_timeout(db: &Fixture) {
    db.generate(1, &[("status", "1")]);
    let url = db.schema().role();
    db.schema().sql(
        "GRANT USAGE ON SCHEMA {} TO {}; GRANT SELECT ON ALL TABLES IN SCHEMA {} TO {}; \
         ALTER TABLE {}.outbox ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY slow_count ON {}.outbox \
         USING (pg_sleep(CASE WHEN current_query() ~ 'AS +processed,' THEN 7 ELSE 0 END) IS NOT NULL)",
    );

    let published = |arguments: &[&str]| json_lines(&run_at(&url, arguments).stdout)[0]["published"].clone();
    assert_eq!(published(&["status", "--json"]), json!(null));
    assert_eq!(published(&["status", "--json", "--exact"]), 1);
}

#[test]
fn a_backlog_of_many_distant_retries_is_exact_or_a_lower_bound() {
    for (retries, backlog) in [(12_000, "12,000"), (21_000, "20,001+")] {
        let db = Fixture::new();
        let due = db.time_from_now("200000");
        db.generate(retries, &[("last_error", "'refused'"), ("next_attempt_at", &due)]);

        let expected = format!("Backlog</h2><strong>{backlog}<");
        Ui::start(&db, &["--refresh", "1h"]).wait_for("/", |page| page.contains(&expected));
    }
}
