//! `relay`: its exit conditions, graceful shutdown and takeover.

use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::support::{Fixture, check_numbered, json_lines, numbered_lines};

#[matrix(sqlite, postgres, mysql, mariadb, fixture = binary)]
fn drain_publishes_everything_in_order_and_ends(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(3_000, 7));
    let result = fixture.run(&["relay", "--drain", "--lease", "5m"]);
    assert!(result.stderr.contains("published 3000 messages in "), "{}", result.stderr);
    assert_eq!(check_numbered(&json_lines(&result.succeeded()), 3_000), 0);
    let status = fixture.status();
    assert_eq!((&status["ready"], &status["relays"]), (&Value::from(0), &Value::Array(vec![])));
    assert_eq!(fixture.drain(), Vec::<Value>::new());
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb), fixture = binary)]
fn once_runs_one_round_and_null_discards(fixture: &Fixture) {
    assert_eq!(fixture.ok(&["relay", "--once", "-q"]), "");
    fixture.enqueue(&numbered_lines(10, 3));
    let result = fixture.run(&["relay", "--once", "--to", "null"]);
    assert!(result.stderr.contains("published 10 messages"), "{}", result.stderr);
    assert_eq!(result.succeeded(), "");
    assert_eq!(fixture.status()["ready"], 0);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb), fixture = binary)]
fn for_exits_after_its_duration(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(10, 3));
    // On a busy machine, the time can expire before everything is published.
    let mut published = Vec::new();
    for time in ["300ms", "3s", "60s"] {
        if published.len() < 10 {
            published.extend(json_lines(&fixture.ok(&["relay", "--for", time, "-q"])));
        }
    }
    assert_eq!(check_numbered(&published, 10), 0);
}

#[matrix(sqlite, extended(postgres, mysql), slow(mariadb), fixture = binary)]
fn retain_controls_deletion(fixture: &Fixture) {
    fixture.enqueue(&numbered_lines(5, 1));
    fixture.ok(&["relay", "--drain", "-q", "--retain", "delete"]);
    assert_eq!(fixture.list(&[]), Vec::<Value>::new());
    for retain in ["forever", "1h"] {
        fixture.enqueue(&numbered_lines(1, 1));
        fixture.ok(&["relay", "--drain", "-q", "--retain", retain]);
    }
    assert_eq!(fixture.list(&["--state", "processed"]).len(), 2);
}

#[test]
fn a_running_relay_publishes_new_messages_and_drains_on_sigterm_and_ctrl_c() {
    for signal in ["TERM", "INT"] {
        let fixture = Fixture::new();
        let mut relay = fixture.start(&["relay", "--idle-poll", "10ms", "--lease", "5m"]);
        let id = fixture.enqueue_one(&["--event-type", "first"]);
        assert!(relay.line().contains(&id));
        fixture.enqueue(&numbered_lines(2_000, 20));
        let mut text = relay.line();
        relay.signal(signal);
        let (code, rest, stderr) = relay.end();
        assert_eq!(code, Some(0), "{stderr}");
        assert!(stderr.contains("stopping") && stderr.contains("published "), "{stderr}");
        text.push_str(&rest);
        let mut published = json_lines(&text);
        assert_eq!(fixture.status()["relays"], Value::Array(vec![]), "the lanes were released");
        published.extend(fixture.drain());
        assert_eq!(check_numbered(&published, 2_000), 0, "no duplicates without a kill");
    }
}

#[matrix(sqlite, slow(postgres, mysql, mariadb), fixture = binary)]
fn a_closed_pipe_stops_the_relay_without_losses_or_attempts(fixture: &Fixture) {
    // More than the pipe's buffer, so that the relay cannot finish before the pipe is closed.
    fixture.enqueue(&big_lines(600));
    let mut relay = fixture.start(&["relay", "--drain"]);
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

#[matrix(sqlite, slow(postgres, mysql, mariadb), fixture = binary)]
fn a_stalled_reader_causes_no_attempts_or_duplicates(fixture: &Fixture) {
    fixture.enqueue(&big_lines(300));
    let mut relay = fixture.start(&["relay", "--drain", "-v", "--publish-timeout", "2s"]);
    relay.wait_for_log("stdout is not being read");
    let (code, stdout, stderr) = relay.end();
    assert_eq!(code, Some(0), "{stderr}");
    let published = json_lines(&stdout);
    assert!(published.iter().all(|line| line["attempt"] == 1));
    assert_eq!(check_numbered(&published, 300), 0);
}

#[test]
fn a_second_signal_abandons_the_drain() {
    let fixture = Fixture::new();
    fixture.enqueue(&big_lines(300));
    let mut relay = fixture.start(&["relay", "--publish-timeout", "10m", "--drain-timeout", "10m"]);
    relay.line();
    relay.signal("TERM");
    relay.wait_for_log("stopping");
    relay.signal("TERM");
    relay.wait_for_log("abandoning");
    let (code, stdout, stderr) = relay.end();
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("error: abandoned "), "{stderr}");
    assert!(stdout.len() < 300 * 10_000);
    let abandoned = fixture.list(&["--state", "ready", "--limit", "1000"]);
    assert!(abandoned.iter().all(|message| message["attempts"] == 0));
    assert_eq!(fixture.drain().len(), abandoned.len());
}

#[test]
fn a_standby_relay_takes_over() {
    let fixture = Fixture::new();
    let options = ["relay", "--idle-poll", "10ms", "--lease", "5m"];
    let mut first = fixture.start(&[&options[..], &["--name", "first"]].concat());
    fixture.wait_for_status("led by the first", |status| status["lanes"]["leased"] == 1);
    let mut second = fixture.start(&[&options[..], &["--name", "second"]].concat());
    fixture.wait_for_status("with a second relay standing by", |status| {
        let relays = status["relays"].as_array().unwrap();
        let lanes = |name: &str| {
            relays.iter().find(|relay| relay["name"] == name).map(|relay| relay["lanes"].clone())
        };
        lanes("first") == Some(1.into()) && lanes("second") == Some(0.into())
    });
    let text = fixture.ok(&["status"]);
    assert!(text.contains("first") && text.contains("second") && text.contains(" left"), "{text}");
    fixture.enqueue(&numbered_lines(1_000, 10));
    let mut text = first.line();
    while text.lines().count() < 1_000 {
        text.push_str(&first.line());
    }
    first.signal("TERM");
    let (code, rest, stderr) = first.end();
    assert_eq!((code, rest.as_str()), (Some(0), ""), "{stderr}");
    let id = fixture.enqueue_one(&["--event-type", "after"]);
    assert!(second.line().contains(&id), "the second relay continues without duplicates");
    second.signal("TERM");
    assert_eq!(second.end().0, Some(0));
    assert_eq!(check_numbered(&json_lines(&text), 1_000), 0);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb), fixture = binary)]
fn logs_go_to_stderr_as_text_or_json(fixture: &Fixture) {
    fixture.enqueue_one(&["--event-type", "e", "--payload", "s3cret"]);
    let result = fixture.run(&["relay", "--drain", "-vv", "--log-format", "json", "--name", "test relay"]);
    let logs: Vec<&str> = result.stderr.lines().filter(|line| line.starts_with('{')).collect();
    assert!(logs.iter().any(|line| line.contains("relay started")), "{}", result.stderr);
    for line in logs {
        serde_json::from_str::<Value>(line).unwrap();
    }
    assert!(!result.stderr.contains("s3cret"), "payloads are never logged");
    assert_eq!(json_lines(&result.succeeded()).len(), 1);
    let quiet = fixture.run(&["relay", "--drain", "-q"]);
    assert_eq!(quiet.stderr, "");
}

/// Like `numbered_lines`, with about 10 kB per message.
fn big_lines(count: usize) -> String {
    let header = format!(",\"headers\":{{\"h\":\"{}\"}}}}\n", "x".repeat(10_000));
    numbered_lines(count, 50).replace("}\n", &header)
}

#[test]
fn once_publishes_the_documented_number_of_messages() {
    let fixture = Fixture::new();
    fixture.enqueue(&numbered_lines(5_000, 5_000));
    assert_eq!(json_lines(&fixture.ok(&["relay", "--once", "--to", "stdout", "-q"])).len(), 2_048);
    assert!(fixture.ok(&["relay", "--help"]).contains("up to 2,048 messages"));
}
