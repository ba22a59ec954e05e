//! `relay --http`: health and metrics of the real binary.

use std::net::TcpStream;
use std::time::Duration;

use posthaste_test_macros::tier;
use serde_json::Value;
use tokio::time::Instant;

use crate::support::{Fixture, HttpRelay, Running, families, numbered_lines, until_matches, value_of};

#[test]
fn metrics_count_published_and_waiting_messages() {
    let fixture = Fixture::new();
    let relay = HttpRelay::start(&fixture, &[]);
    relay.until_ready();
    fixture.enqueue(&numbered_lines(20, 3));
    fixture.enqueue_one(&["--event-type", "later", "--delay", "1h"]);
    relay.until_metric("posthaste_published_total{destination=\"default\",event_type=\"e\"}", 20.0);
    relay.until_metric("posthaste_messages{state=\"waiting\"}", 1.0);
    relay.until_metric("posthaste_messages{state=\"ready\"}", 0.0);
    // A delayed message does not count as lag.
    relay.until_metric("posthaste_oldest_ready_age_seconds", 0.0);
    relay.until_metric("posthaste_lanes_held", 1.0);
    relay.until_metric("posthaste_in_flight{destination=\"default\"}", 0.0);
    relay.until_metric("posthaste_destination_state{destination=\"default\",state=\"running\"}", 1.0);
    relay.until_metric("posthaste_settled_total", 20.0);
    relay.until_metric("posthaste_ready", 1.0);
    let (_, text) = relay.get("/metrics");
    let count = |name: &str| format!("{name}_count{{destination=\"default\"}} 20\n");
    assert!(text.contains(&count("posthaste_publish_duration_seconds")), "{text}");
    assert!(text.contains(&count("posthaste_end_to_end_duration_seconds")), "{text}");
    assert_eq!(value_of(&text, "posthaste_messages_capped{state=\"ready\"}"), Some(0.0), "{text}");
    let (_, body) = until_matches("ready", || relay.readiness(), |(status, _)| *status == 200);
    assert_eq!(body["destinations"][0]["state"], "running");
    assert!(body["read"]["last_success_seconds_ago"].is_number(), "{body}");
    assert!(body["destinations"][0]["last_success_seconds_ago"].is_number(), "{body}");
    assert_eq!(relay.get("/livez"), (200, "ok\n".to_owned()));
}

#[cfg(feature = "failpoints")]
#[tier(slow)]
#[test]
fn a_relay_that_loses_its_loop_is_unready_within_two_intervals() {
    use std::process::Stdio;

    let fixture = Fixture::new();
    let mut command =
        fixture.command(&["relay", "--to", "null", "--http", "127.0.0.1:0", "--idle-poll", "20ms"]);
    command.env("POSTHASTE_FAILPOINT", "after-settle=hang").stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let relay = HttpRelay::new(Running::new(command.spawn().unwrap()));
    relay.until_ready();
    fixture.enqueue_one(&["--event-type", "the last one"]);
    let loop_age = |response: &Value| response["loop"]["last_success_seconds_ago"].as_f64().unwrap();
    let mut longest = 0.0_f64;
    let (_, response) = until_matches(
        "unready",
        || relay.readiness(),
        |(status, response)| {
            if *status == 200 {
                longest = longest.max(loop_age(response));
            }
            *status == 503
        },
    );
    assert_eq!(response["reasons"], serde_json::json!(["the relay's event loop is not running"]));
    // These times come from the relay's own clock, so the machine's load does not affect them.
    assert!(longest <= 2.0, "still ready {longest} s after the last iteration");
    assert!(loop_age(&response) >= 2.0, "{response}");
}

#[test]
fn invalid_requests_and_addresses_are_refused() {
    let fixture = Fixture::new();
    let relay = HttpRelay::start(&fixture, &[]);
    assert_eq!(relay.request("POST /metrics").0, 405);
    assert_eq!(relay.get("/metrics/x").0, 404);
    assert_eq!(relay.get("/").0, 200);
    assert_eq!(relay.request("HEAD /livez"), (200, String::new()));
    assert_eq!(relay.request("nonsense").0, 400);
    let port = relay.http.0.clone();
    fixture.run(&["relay", "--to=stdout", "--drain", "--http", &port]).failed_with(1, &["cannot listen on"]);
    fixture
        .run(&["relay", "--to=stdout", "--drain", "--http", "9186"])
        .failed_with(2, &["not an address with a port"]);
}

#[tier(slow)]
#[test]
fn idle_clients_do_not_block_a_health_probe() {
    let fixture = Fixture::new();
    let relay = HttpRelay::start(&fixture, &[]);
    // Three times the server's connection limit. Each client may be idle for five seconds.
    let silent: Vec<_> = (0..192).map(|_| TcpStream::connect(&relay.http.0).unwrap()).collect();
    let start_time = Instant::now();
    assert_eq!(relay.get("/livez"), (200, "ok\n".to_owned()));
    assert!(
        start_time.elapsed() < Duration::from_secs(5),
        "the probe was blocked: {:?}",
        start_time.elapsed()
    );
    drop(silent);
}

#[test]
fn all_metric_families_exist_at_startup() {
    let fixture = Fixture::new();
    let relay = HttpRelay::start(&fixture, &[]);
    let before = families(&relay.get("/metrics").1);
    relay.until_ready();
    fixture.enqueue(&numbered_lines(20, 3));
    relay.until_metric("posthaste_settled_total", 20.0);
    let after = families(&relay.get("/metrics").1);
    assert_eq!(before, after);
    assert!(after.len() > 35, "{after:?}");
    assert!(
        after.contains("posthaste_unrouted") && after.contains("posthaste_duplicate_risk_total"),
        "{after:?}"
    );
}

#[test]
fn an_unavailable_broker_makes_the_relay_unready_or_fails_fast() {
    let fixture = Fixture::new();
    let to = ["--to", "amqp://127.0.0.1:1/?exchange=x"];
    let relay = HttpRelay::start(&fixture, &to);
    relay.until_unready("destination default: connection refused");
    let result = fixture.run(&[&["relay", "--fail-fast"][..], &to].concat());
    result.failed_with(1, &["(RabbitMQ) cannot be reached: connection refused"]);
}
