//! `retry_period`, and what the commands say about a message that keeps failing.

use posthaste_test_support::Receiver;

use crate::support::{Fixture, RunResult, until};

const NAMED: &str = "[destinations.a]\nto = 'null'";

/// Runs a command with a file that continues after `[relay]`.
fn run(fixture: &Fixture, settings: &str, line: &str) -> RunResult {
    let to = if settings.contains(NAMED) { "" } else { "to = 'null'" };
    let file = fixture.file("posthaste.toml", format!("[relay]\n{to}\n{settings}"));
    fixture.run(&line.split_whitespace().chain(["--config", &file]).collect::<Vec<_>>())
}

#[test]
fn the_nearest_limit_applies() {
    let fixture = Fixture::bare();
    for (settings, options, expected) in [
        ("", "", "about 1d"),
        ("retry_backoff = 'fixed'\nretry_base = '1h'", "", "(25 attempts)"),
        ("retry_base = '0s'", "--max-attempts 3", "without a delay"),
        ("retry_period = '1h'", "", "about 1h"),
        ("retry_period = '1h'", "--max-attempts 1", "is not retried"),
        ("max_attempts = 3", "", "(3 attempts)"),
        ("max_attempts = 3", "--retry-period 2h", "about 2h"),
        (&format!("max_attempts = 3\n{NAMED}\nretry_period = '1h'"), "", "about 1h"),
        (&format!("retry_period = '1h'\n{NAMED}\nmax_attempts = 3"), "", "(3 attempts)"),
        (&format!("{NAMED}\nmax_attempts = 3"), "--set destinations.a.retry_period=1h", "about 1h"),
        (&format!("retry_period = '1m'\n{NAMED}\nretry_backoff = 'fixed'"), "", "(61 attempts)"),
    ] {
        let printed = run(&fixture, settings, &format!("config check {options}")).succeeded();
        assert!(printed.contains(expected) && printed.contains("Its key is parked"), "{printed}");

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
        ("retry_base = '0s'", "", "set max_attempts"),
        ("retry_period = '1h'\nretry_base = '0s'", "", "set max_attempts"),
        (&format!("retry_period = '1h'\n{NAMED}\nretry_base = '0s'"), "", "set max_attempts"),
        ("retry_period = '0s'", "", "zero"),
    ] {
        for command in ["config check", "relay --drain"] {
            run(&fixture, settings, &format!("{command} {options}")).failed_with(2, &["period", cause]);
        }
    }
}

#[test]
fn either_limit_leaves_the_grace_period_on() {
    for limit in ["--retry-period=5ms", "--max-attempts=2"] {
        let fixture = Fixture::new();
        let receiver = Receiver::new();
        receiver.refuse("/", 401, None);
        let id = fixture.enqueue_one(&["--event-type", "e"]);
        let url = receiver.url("/");
        let two_attempts = ["relay", "--to", &url, "--retry-backoff=fixed", "--retry-base=5ms", limit];

        let relay = fixture.start(&two_attempts);
        until("more failures than attempts", || {
            receiver.refused("/") > 2 || fixture.show(&id)["state"] == "dead"
        });
        relay.signal("TERM");
        relay.end();
        assert_eq!(fixture.show(&id)["attempts"], 0, "{limit}");

        let _relay = fixture.start(&[&two_attempts[..], &["--grace-period=0s"]].concat());
        until("a dead letter", || fixture.show(&id)["state"] == "dead");
        assert_eq!(fixture.show(&id)["attempts"], 2, "{limit}");
    }
}
