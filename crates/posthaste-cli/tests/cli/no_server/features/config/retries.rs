//! `retry_period`, and what the commands say about a message that keeps failing.

use posthaste_test_support::Receiver;

use crate::support::{Fixture, RunResult, until};

const WARNING: &str = "its key goes on without it";
const NAMED: &str = "[destinations.a]\nto = 'null'";

/// Runs a command with a file that continues after `[relay]`.
fn run(fixture: &Fixture, settings: &str, line: &str) -> RunResult {
    let file = fixture.file("posthaste.toml", format!("[relay]\n{settings}"));
    fixture.run(&line.split_whitespace().chain(["--config", &file]).collect::<Vec<_>>())
}

#[test]
fn the_nearest_limit_applies() {
    let fixture = Fixture::bare();
    for (settings, options, expected, has_grace) in [
        ("", "", "(5 attempts)", true),
        ("retry_period = '1h'", "", "about 1h", true),
        ("retry_period = '1h'", "--max-attempts 1", "is not retried", false),
        ("max_attempts = 3", "", "(3 attempts)", false),
        ("max_attempts = 3", "--retry-period 2h", "about 2h", true),
        (&format!("max_attempts = 3\n{NAMED}\nretry_period = '1h'"), "", "about 1h", true),
        (&format!("retry_period = '1h'\n{NAMED}\nmax_attempts = 3"), "", "(3 attempts)", false),
        (&format!("{NAMED}\nmax_attempts = 3"), "--set destinations.a.retry_period=1h", "about 1h", true),
        (&format!("retry_period = '1m'\n{NAMED}\nretry_backoff = 'fixed'"), "", "(61 attempts)", true),
    ] {
        let printed = run(&fixture, settings, &format!("config check {options}")).succeeded();
        assert!(printed.contains(expected) && printed.contains("Its key goes on"), "{printed}");
        let grace = printed.lines().find(|line| line.starts_with("grace_period")).unwrap();
        assert_eq!(grace.contains("ignored") && grace.contains("retry_period"), !has_grace, "{printed}");

        let copy = fixture.file("copy.toml", &printed);
        assert!(fixture.ok(&["config", "check", "--config", &copy]).contains(expected), "{printed}");
    }
}

#[test]
fn both_limits_in_one_place_and_a_backoff_of_zero_are_refused() {
    let fixture = Fixture::new();
    for (settings, options, cause) in [
        ("retry_period = '1h'\nmax_attempts = 3", "", "both"),
        ("", "--retry-period 1h --max-attempts 3", "both"),
        (&format!("{NAMED}\nretry_period = '1h'\nmax_attempts = 3"), "", "both"),
        ("retry_period = '1h'\nretry_base = '0s'", "", "backoff"),
        (&format!("retry_period = '1h'\n{NAMED}\nretry_base = '0s'"), "", "backoff"),
        ("retry_period = '0s'", "", "zero"),
    ] {
        for command in ["config check", "relay --drain"] {
            run(&fixture, settings, &format!("{command} {options}")).failed_with(2, &["period", cause]);
        }
    }
}

#[test]
fn the_relay_and_doctor_warn_only_about_short_retries_that_nobody_chose() {
    let fixture = Fixture::new();
    for (settings, warnings) in [
        ("", 1),
        (NAMED, 1),
        ("max_attempts = 5", 0),
        ("retry_period = '5s'", 0),
        ("on_dead = 'park'", 0),
        ("retry_base = '1m'", 0),
        (&format!("{NAMED}\nretry_period = '1h'"), 0),
    ] {
        let relay = run(&fixture, settings, "relay --drain");
        assert_eq!(relay.stderr.matches(WARNING).count(), warnings, "{settings}: {relay:?}");
        let report = run(&fixture, settings, "doctor --json").succeeded();
        assert_eq!(report.matches(WARNING).count(), warnings, "{settings}: {report}");
    }
}

#[test]
fn doctor_warns_about_retries_only_if_it_is_given_a_setting_of_a_relay() {
    let fixture = Fixture::new();
    for (line, warns) in [
        ("doctor", false),
        ("doctor --json --table outbox --max-transaction-age 5m", false),
        ("doctor --to null", true),
        ("doctor --set destinations.a.to=null", true),
        ("doctor --lease 20s", true),
    ] {
        assert_eq!(fixture.run_line(line).succeeded().contains(WARNING), warns, "{line}");
    }

    let mut command = fixture.command(&["doctor"]);
    command.env("POSTHASTE_ON_DEAD", "skip");
    assert!(crate::support::run(command, b"").succeeded().contains(WARNING));
}

#[test]
fn a_retry_period_leaves_the_grace_period_on() {
    let fixture = Fixture::new();
    let receiver = Receiver::new();
    receiver.refuse("/", 401, None);
    let id = fixture.enqueue_one(&["--event-type", "e"]);
    let url = receiver.url("/");
    let two_attempts =
        ["relay", "--to", &url, "--retry-backoff=fixed", "--retry-base=5ms", "--retry-period=5ms"];

    let relay = fixture.start(&two_attempts);
    until("more failures than attempts", || receiver.refused("/") > 2);
    relay.signal("TERM");
    relay.end();
    assert_eq!(fixture.show(&id)["attempts"], 0);

    let _relay = fixture.start(&[&two_attempts[..], &["--grace-period=0s"]].concat());
    until("a dead letter", || fixture.show(&id)["state"] == "dead");
    assert_eq!(fixture.show(&id)["attempts"], 2);
}
