//! `relay --http`: health and metrics of the real binary.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use posthaste_testkit::{Fault, FaultProxy};
use serde_json::Value;
use tokio::time::Instant;

use crate::server::server_url;
use crate::support::{Fixture, Running, numbered_lines, until_matches};

/// A relay that serves HTTP.
pub(crate) struct HttpRelay {
    pub(crate) process: Running,
    http: Http,
}

/// A client for a relay's HTTP address.
#[derive(Debug)]
pub(crate) struct Http(String);

impl std::ops::Deref for HttpRelay {
    type Target = Http;

    fn deref(&self) -> &Http {
        &self.http
    }
}

impl HttpRelay {
    /// Starts a relay with an HTTP port. The destination is `null` unless `options` sets one.
    pub(crate) fn start(fixture: &Fixture, options: &[&str]) -> Self {
        let http = ["relay", "--http", "127.0.0.1:0", "--count-every", "20ms", "--idle-poll", "20ms"];
        let to: &[&str] = if options.contains(&"--to") { &[] } else { &["--to", "null"] };
        Self::new(fixture.start(&[&http[..], to, options].concat()))
    }

    pub(crate) fn new(mut process: Running) -> Self {
        let http = Http::in_log(&process.wait_for_log("serving /livez")).unwrap();
        Self { process, http }
    }
}

impl Http {
    /// Reads the address from a relay's log.
    pub(crate) fn in_log(log: &str) -> Option<Self> {
        let (_, rest) = log.split_once("address=")?;
        Some(Self(rest.split_once('\n')?.0.trim().to_owned()))
    }

    /// Sends a request, and returns the status and body of the response.
    pub(crate) fn request(&self, request: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.0).unwrap();
        // One write: bytes that arrive after a refusal would make the server reset the connection.
        let _ = stream
            .write_all(format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes());
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let status = response.split(' ').nth(1).unwrap_or_default().parse().unwrap();
        (status, response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        self.request(&format!("GET {path}"))
    }

    pub(crate) fn readiness(&self) -> (u16, Value) {
        let (status, body) = self.get("/readyz");
        (status, serde_json::from_str(&body).unwrap())
    }

    pub(crate) fn until_ready(&self) {
        until_matches("ready", || self.readiness(), |(status, _)| *status == 200);
    }

    pub(crate) fn until_unready(&self, reason: &str) {
        let has_reason =
            |response: &(u16, Value)| response.0 == 503 && response.1["reasons"].to_string().contains(reason);
        until_matches(reason, || self.readiness(), has_reason);
    }

    /// Polls until the metric `name`, which includes its labels, has this value.
    pub(crate) fn until_metric(&self, name: &str, value: f64) {
        self.until_metric_matches(&value.to_string(), name, |found| (found - value).abs() < 1e-9);
    }

    /// Polls until the value of the metric `name` satisfies a predicate.
    pub(crate) fn until_metric_matches(&self, what: &str, name: &str, accept: impl Fn(f64) -> bool) {
        let is_accepted = |text: &String| value_of(text, name).is_some_and(&accept);
        until_matches(&format!("{name} {what}"), || self.get("/metrics").1, is_accepted);
    }
}

/// The value of a metric with its labels.
fn value_of(metrics: &str, name: &str) -> Option<f64> {
    let line =
        metrics.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ')))?;
    line[name.len()..].trim().parse().ok()
}

/// The names of the metric families.
pub(crate) fn families(metrics: &str) -> BTreeSet<String> {
    let types = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    types.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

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
    fixture.run(&["relay", "--drain", "--http", &port]).failed_with(1, &["cannot listen on"]);
    fixture.run(&["relay", "--drain", "--http", "9186"]).failed_with(2, &["not an address with a port"]);
}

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

/// The outbox's URL through a proxy that starts by refusing connections, and that proxy.
fn through_refusing_proxy(fixture: &Fixture) -> (String, FaultProxy) {
    let config: tokio_postgres::Config = server_url().parse().unwrap();
    let tokio_postgres::config::Host::Tcp(host) = &config.get_hosts()[0] else { panic!("no TCP") };
    let server = format!("{host}:{}", config.get_ports().first().copied().unwrap_or(5432));
    let proxy = FaultProxy::start(server.clone());
    proxy.set(Fault::Refuse);
    (fixture.url().replace(&server, &proxy.address().to_string()), proxy)
}

#[test]
fn an_unavailable_database_is_awaited_and_makes_the_relay_unready() {
    let Some(fixture) = Fixture::on_postgres() else { return };
    let (url, proxy) = through_refusing_proxy(&fixture);
    let options = ["relay", "--http", "127.0.0.1:0", "--to", "null", "--lease", "2s", "--database-url", &url];
    let mut relay = HttpRelay::new(fixture.start(&options));
    relay.until_unready("waiting for the database");
    assert_eq!(relay.get("/livez").0, 200, "a restart would not help");
    relay.process.wait_for_log("the database cannot be reached; trying again");
    proxy.heal();
    relay.until_ready();
    fixture.enqueue(&numbered_lines(20, 3));
    relay.until_metric("posthaste_settled_total", 20.0);
    proxy.set(Fault::Refuse);
    relay.until_unready("");
    proxy.heal();
    relay.until_ready();
    relay.process.signal("TERM");
    assert_eq!(relay.process.end().0, Some(0));
}

#[test]
fn fail_fast_drain_and_once_do_not_wait_for_the_database() {
    let Some(fixture) = Fixture::on_postgres() else { return };
    let (url, _proxy) = through_refusing_proxy(&fixture);
    for option in ["--fail-fast", "--drain", "--once"] {
        fixture.run(&["relay", option, "--to", "null", "--database-url", &url]).failed_with(1, &["cannot"]);
    }
}

#[test]
fn a_relay_that_waits_for_its_database_can_be_stopped() {
    let Some(fixture) = Fixture::on_postgres() else { return };
    let (url, _proxy) = through_refusing_proxy(&fixture);
    let mut relay = fixture.start(&["relay", "--to", "null", "--database-url", &url]);
    relay.wait_for_log("trying again");
    relay.signal("TERM");
    let (code, _, stderr) = relay.end();
    assert_eq!(code, Some(0), "{stderr}");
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
