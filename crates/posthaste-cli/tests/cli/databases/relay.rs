//! `relay`: its exit conditions, graceful shutdown and takeover.

use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::no_server::relay::big_lines;
use crate::support::{Fixture, check_numbered, json_lines, numbered_lines};

#[matrix(sqlite, postgres, mysql, mariadb)]
fn drain_publishes_everything_in_order_and_ends(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(3_000, 7));
    let result = fixture.run(&["relay", "--to=stdout", "--drain", "--lease", "5m"]);
    assert!(result.stderr.contains("published 3000 messages in "), "{}", result.stderr);
    assert_eq!(check_numbered(&json_lines(&result.succeeded()), 3_000), 0);
    let status = fixture.status();
    assert_eq!((&status["ready"], &status["relays"]), (&Value::from(0), &Value::Array(vec![])));
    assert_eq!(fixture.drain(), Vec::<Value>::new());
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn once_runs_one_round_and_null_discards(fixture: &Fixture) {
    assert_eq!(fixture.ok(&["relay", "--to=stdout", "--once", "-q"]), "");
    fixture.enqueue(&numbered_lines(10, 3));
    let result = fixture.run(&["relay", "--once", "--to", "null"]);
    assert!(result.stderr.contains("published 10 messages"), "{}", result.stderr);
    assert_eq!(result.succeeded(), "");
    assert_eq!(fixture.status()["ready"], 0);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn for_exits_after_its_duration(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(10, 3));
    // On a busy machine, the time can expire before everything is published.
    let mut published = Vec::new();
    for time in ["300ms", "3s", "60s"] {
        if published.len() < 10 {
            published.extend(json_lines(&fixture.ok(&["relay", "--to=stdout", "--for", time, "-q"])));
        }
    }
    assert_eq!(check_numbered(&published, 10), 0);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb))]
fn retain_controls_deletion(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(5, 1));
    fixture.ok(&["relay", "--to=stdout", "--drain", "-q", "--retain", "delete"]);
    assert_eq!(fixture.list(&[]), Vec::<Value>::new());
    for retain in ["forever", "1h"] {
        fixture.enqueue(&numbered_lines(1, 1));
        fixture.ok(&["relay", "--to=stdout", "--drain", "-q", "--retain", retain]);
    }
    assert_eq!(fixture.list(&["--state", "processed"]).len(), 2);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn a_closed_pipe_stops_the_relay_without_losses_or_attempts(fixture: &Fixture) {
    // More than the pipe's buffer, so that the relay cannot finish before the pipe is closed.
    fixture.enqueue(&big_lines(600));
    let mut relay = fixture.start(&["relay", "--to=stdout", "--drain"]);
    relay.line();
    relay.close_stdout();
    let (code, _, stderr) = relay.end();
    assert_eq!(code, Some(1), "{stderr}");
    assert!(
        stderr.contains("error: stdout was closed by its reader") && !stderr.contains("panicked"),
        "{stderr}"
    );
    let left = fixture.list(&["--state", "ready", "--limit", "1000"]);
    assert!(!left.is_empty() && left.iter().all(|message| message["attempts"] == 0), "{left:?}");
    let processed = fixture.list(&["--state", "processed", "--limit", "1000"]).len();
    assert_eq!(left.len() + processed, 600);
    assert_eq!(fixture.drain().len(), left.len());
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn a_stalled_reader_causes_no_attempts_or_duplicates(fixture: &Fixture) {
    fixture.enqueue(&big_lines(300));
    let mut relay = fixture.start(&["relay", "--to=stdout", "--drain", "-v", "--publish-timeout", "2s"]);
    relay.wait_for_log("stdout is not being read");
    let (code, stdout, stderr) = relay.end();
    assert_eq!(code, Some(0), "{stderr}");
    let published = json_lines(&stdout);
    assert!(published.iter().all(|line| line["attempt"] == 1));
    assert_eq!(check_numbered(&published, 300), 0);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn logs_go_to_stderr_as_text_or_json(fixture: &Fixture) {
    fixture.enqueue_one(&["--event-type", "e", "--payload", "s3cret"]);
    let result = fixture.run(&[
        "relay",
        "--to=stdout",
        "--drain",
        "-vv",
        "--log-format",
        "json",
        "--name",
        "test relay",
    ]);
    let logs: Vec<&str> = result.stderr.lines().filter(|line| line.starts_with('{')).collect();
    assert!(logs.iter().any(|line| line.contains("relay started")), "{}", result.stderr);
    for line in logs {
        serde_json::from_str::<Value>(line).unwrap();
    }
    assert!(!result.stderr.contains("s3cret"), "payloads are never logged");
    assert_eq!(json_lines(&result.succeeded()).len(), 1);
    let quiet = fixture.run(&["relay", "--to=stdout", "--drain", "-q"]);
    assert_eq!(quiet.stderr, "");
}
