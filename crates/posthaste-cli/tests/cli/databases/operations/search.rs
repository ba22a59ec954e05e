//! `list` and `show` with filters, paging and time limits.

use std::time::Duration;

use posthaste::ops::parse_time;
use posthaste_test_macros::matrix;

use super::{enqueue, every_state, field, listed, objects, ok, run};
use crate::support::{Engine, Fixture, RunResult, json_lines, numbered_lines};

#[matrix(sqlite, postgres, slow(mysql, mariadb), fixture = many_lanes)]
fn filters_select_messages(db: &Fixture) {
    every_state(db);
    let all = db.list(&[]);
    let (ids, times) = (field(&all, "id"), field(&all, "enqueued_at"));
    for (filter, expected) in [
        ("--state published", "published"),
        ("--state BLOCKED", "blocked"),
        ("--state pending", "delayed blocked ready"),
        ("--state canceled", ""),
        ("--aggregate order/7", "published delayed blocked"),
        ("--aggregate order/7 --state waiting --newest-first", "blocked delayed"),
        ("--idempotency-key pay-42", "published"),
        (&format!("--idempotency-key {}", ids[6]), "ready"),
        ("--error timeout", "bad.c"),
        ("--error refused --event-type *.b", "bad.b"),
        ("--exact-error Time", ""),
        ("--until 1h", ""),
        ("--since yesterday --state ready", "ready"),
        (&format!("--since {} --until {}", times[2], times[4]), "bad.b bad.c"),
        (&format!("{},{} --id {}", ids[0], ids[1], ids[6]), "published bad.a ready"),
    ] {
        assert_eq!(listed(db, filter), expected, "{filter}");
    }
    assert!(ok(db, "list --state blocked").contains(&format!("blocked by {}", ids[4])));
    assert_eq!(objects(db, "show --idempotency-key pay-42")[0]["id"], ids[0]);
    run(db, "show --aggregate order/7")
        .failed_with(1, &["more than one", "posthaste list --aggregate order/7"]);
    run(db, "show --idempotency-key pay-4").failed_with(1, &["no matching message"]);
}

/// Follows the cursors to the end.
fn pages(fixture: &Fixture, options: &str) -> Vec<RunResult> {
    let mut pages = vec![run(fixture, &format!("list --json {options}"))];
    while let Some((_, cursor)) = pages.last().unwrap().stderr.split_once("--after ") {
        pages.push(run(fixture, &format!("list --json {options} --after {cursor}")));
    }
    pages
}

fn ids_of(pages: Vec<RunResult>) -> Vec<String> {
    field(&json_lines(&pages.into_iter().map(RunResult::succeeded).collect::<String>()), "id")
}

#[matrix(sqlite, extended(mysql), slow(postgres, mariadb), fixture = many_lanes)]
fn pages_cover_every_message_once(db: &Fixture) {
    db.enqueue(&numbered_lines(9, 1));
    let ids = field(&db.list(&[]), "id");
    for filter in ["", "--state pending", "--aggregate t/0"] {
        let forward = pages(db, &format!("--limit 3 {filter}"));
        assert_eq!((forward.len(), forward[2].stderr.as_str()), (3, ""), "{forward:?}");
        assert_eq!(ids_of(forward), ids);
        assert!(ids_of(pages(db, &format!("--limit 4 --newest-first {filter}"))).iter().rev().eq(&ids));
    }
}

#[matrix(sqlite, extended(mariadb), slow(postgres, mysql), fixture = many_lanes)]
fn dead_letters_are_grouped_by_error(db: &Fixture) {
    assert_eq!(ok(db, "list --group-by error"), "no dead letters\n");
    every_state(db);
    let groups = objects(db, "list --state dead --group-by error");
    assert_eq!(field(&groups, "error"), ["refused by the test", "Timeout"]);
    assert_eq!([&groups[0]["count"], &groups[1]["count"]], [2, 1]);
    let top = run(db, "list --group-by error --limit 1");
    assert!(top.stdout.contains("refused") && top.stderr.contains("1 of 2"), "{top:?}");
}

#[test]
fn a_search_reports_a_timeout_and_can_be_continued() {
    let fixture = Fixture::lean(Engine::Sqlite);
    fixture.enqueue(&"{\"event_type\":\"e\"}\n".repeat(70_000));
    let id = enqueue(&fixture, "last --idempotency-key wanted");
    let options = "--idempotency-key wanted --timeout 1ns";
    let first = run(&fixture, &format!("list {options}"));
    assert!(first.stderr.contains("time limit") && first.stderr.contains("migrate --add"), "{first:?}");

    let mut pages = pages(&fixture, options);
    let last = pages.split_off(pages.len() - 1);
    assert!(pages.iter().all(|page| page.code == 1 && page.stdout.is_empty()), "{pages:?}");
    assert_eq!(ids_of(last), [id]);
    assert_eq!(listed(&fixture, "--idempotency-key wanted --timeout forever"), "last");
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb), fixture = lean)]
fn an_incomplete_result_exits_with_1(db: &Fixture) {
    db.generate(50_000, &[("status", "-1"), ("last_error", "'refused'")]);
    for options in ["--idempotency-key missing", "--state dead --group-by error"] {
        let result = run(db, &format!("list {options} --timeout 1ns"));
        assert!(result.code == 1 && result.stderr.contains("time limit"), "{result:?}");
        ok(db, &format!("list {options} --timeout forever"));
    }
}

#[test]
fn times_are_read_in_their_usual_forms() {
    let now = humantime::parse_rfc3339("2026-02-01T01:30:00Z").unwrap();
    let expected = now - Duration::from_mins(25 * 60 + 30);
    let valid = "Yesterday|25h 30m|1530m ago|-1530m| 2026-01-31 |2026-01-31 00:00|2026-01-31t00:00:00.000z|\
                 2026-01-31T05:30:00+05:30|2026-01-30 19:00:00-05|2026-01-31 01:00:00,0 +0100|\
                 2026-01-31 00:00:00 UTC|1769817600|1769817600000";
    for text in valid.split('|') {
        assert_eq!(parse_time(text, now).ok(), Some(expected), "{text}");
    }
    let invalid =
        "|0|5|20260131|01/02/2026|2026-02-30|2026-01-31T25:00|2026-01-31 00:00 CET|2026-01-31T00:00+1é|é";
    for text in invalid.split('|') {
        assert!(parse_time(text, now).is_err(), "{text}");
    }
}

#[test]
fn invalid_filters_are_refused() {
    let fixture = Fixture::new();
    for (line, cause) in [
        ("list --since soon", "--since"),
        ("list --since 1h --until 2h", "since"),
        ("list --aggregate order", "TYPE/ID"),
        ("list --after 7", "cursor"),
        ("list --group-by error --state ready", "dead"),
        ("explain pay-42", "--idempotency-key"),
        ("cancel", "--all"),
        ("cancel --all --aggregate order/7", "--all"),
        ("replay --state dead", "processed"),
        ("discard --error=", "--error"),
        ("purge --state pending", "pending"),
        ("purge --include-dead", "--older-than"),
    ] {
        run(&fixture, line).failed_with(2, &[cause]);
    }
}
