//! `relay --http`: health and metrics of the real binary.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use posthaste_testkit::{Fault, FaultProxy};
use serde_json::Value;
use tokio::time::Instant;

use crate::server::server_url;
use crate::support::{Bed, Running, numbered_lines, until_matches};

/// A relay that serves HTTP.
pub(crate) struct Asked {
    pub(crate) relay: Running,
    http: Http,
}

/// A client for a relay's HTTP address.
#[derive(Debug)]
pub(crate) struct Http(String);

impl std::ops::Deref for Asked {
    type Target = Http;

    fn deref(&self) -> &Http {
        &self.http
    }
}

impl Asked {
    /// Starts a relay with an HTTP port. The destination is `null` unless `options` sets one.
    pub(crate) fn start(bed: &Bed, options: &[&str]) -> Self {
        let http = ["relay", "--http", "127.0.0.1:0", "--count-every", "20ms", "--idle-poll", "20ms"];
        let to: &[&str] = if options.contains(&"--to") { &[] } else { &["--to", "null"] };
        Self::of(bed.start(&[&http[..], to, options].concat()))
    }

    pub(crate) fn of(mut relay: Running) -> Self {
        let http = Http::in_log(&relay.wait_for_log("serving /livez")).unwrap();
        Self { relay, http }
    }
}

impl Http {
    /// Reads the address from a relay's log.
    pub(crate) fn in_log(log: &str) -> Option<Self> {
        let (_, rest) = log.split_once("address=")?;
        Some(Self(rest.split_once('\n')?.0.trim().to_owned()))
    }

    /// Sends a request, and returns the status and body of the response.
    pub(crate) fn ask(&self, request: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.0).unwrap();
        // One write: bytes that arrive after a refusal would make the server reset the connection.
        let _ = stream
            .write_all(format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes());
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let status = answer.split(' ').nth(1).unwrap_or_default().parse().unwrap();
        (status, answer.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        self.ask(&format!("GET {path}"))
    }

    pub(crate) fn readiness(&self) -> (u16, Value) {
        let (status, body) = self.get("/readyz");
        (status, serde_json::from_str(&body).unwrap())
    }

    pub(crate) fn until_ready(&self) {
        until_matches("ready", || self.readiness(), |(status, _)| *status == 200);
    }

    pub(crate) fn until_unready(&self, why: &str) {
        let is_why = |answer: &(u16, Value)| answer.0 == 503 && answer.1["reasons"].to_string().contains(why);
        until_matches(why, || self.readiness(), is_why);
    }

    /// Polls until the metric `name`, which includes its labels, has this value.
    pub(crate) fn until_metric(&self, name: &str, value: f64) {
        self.until_metric_is(&value.to_string(), name, |found| (found - value).abs() < 1e-9);
    }

    /// Polls until the value of the metric `name` satisfies a predicate.
    pub(crate) fn until_metric_is(&self, what: &str, name: &str, wished: impl Fn(f64) -> bool) {
        let has_come = |text: &String| value_of(text, name).is_some_and(&wished);
        until_matches(&format!("{name} {what}"), || self.get("/metrics").1, has_come);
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
    let bed = Bed::new();
    let asked = Asked::start(&bed, &[]);
    asked.until_ready();
    bed.enqueue(&numbered_lines(20, 3));
    bed.enqueue_one(&["--event-type", "later", "--delay", "1h"]);
    asked.until_metric("posthaste_published_total{destination=\"default\",event_type=\"e\"}", 20.0);
    asked.until_metric("posthaste_messages{state=\"waiting\"}", 1.0);
    asked.until_metric("posthaste_messages{state=\"ready\"}", 0.0);
    // A delayed message does not count as lag.
    asked.until_metric("posthaste_oldest_ready_age_seconds", 0.0);
    asked.until_metric("posthaste_lanes_held", 1.0);
    asked.until_metric("posthaste_in_flight{destination=\"default\"}", 0.0);
    asked.until_metric("posthaste_destination_state{destination=\"default\",state=\"running\"}", 1.0);
    asked.until_metric("posthaste_settled_total", 20.0);
    asked.until_metric("posthaste_ready", 1.0);
    let (_, text) = asked.get("/metrics");
    let count = |name: &str| format!("{name}_count{{destination=\"default\"}} 20\n");
    assert!(text.contains(&count("posthaste_publish_duration_seconds")), "{text}");
    assert!(text.contains(&count("posthaste_end_to_end_duration_seconds")), "{text}");
    assert_eq!(value_of(&text, "posthaste_messages_capped{state=\"ready\"}"), Some(0.0), "{text}");
    let (_, body) = until_matches("ready", || asked.readiness(), |(status, _)| *status == 200);
    assert_eq!(body["destinations"][0]["state"], "running");
    assert!(body["read"]["last_success_seconds_ago"].is_number(), "{body}");
    assert!(body["destinations"][0]["last_success_seconds_ago"].is_number(), "{body}");
    assert_eq!(asked.get("/livez"), (200, "ok\n".to_owned()));
}

#[cfg(feature = "failpoints")]
#[test]
fn a_relay_that_loses_its_loop_is_unready_within_two_intervals() {
    use std::process::Stdio;

    let bed = Bed::new();
    let mut command = bed.command(&["relay", "--to", "null", "--http", "127.0.0.1:0", "--idle-poll", "20ms"]);
    command.env("POSTHASTE_FAILPOINT", "after-settle=hang").stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let asked = Asked::of(Running::of(command.spawn().unwrap()));
    asked.until_ready();
    bed.enqueue_one(&["--event-type", "the last one"]);
    let turned = |answer: &Value| answer["loop"]["last_success_seconds_ago"].as_f64().unwrap();
    let mut longest = 0.0_f64;
    let (_, answer) = until_matches(
        "unready",
        || asked.readiness(),
        |(status, answer)| {
            if *status == 200 {
                longest = longest.max(turned(answer));
            }
            *status == 503
        },
    );
    assert_eq!(answer["reasons"], serde_json::json!(["the relay's event loop is not running"]));
    // These times come from the relay's own clock, so the machine's load does not affect them.
    assert!(longest <= 2.0, "it was ready {longest} s after the last turn");
    assert!(turned(&answer) >= 2.0, "{answer}");
}

#[test]
fn invalid_requests_and_addresses_are_refused() {
    let bed = Bed::new();
    let asked = Asked::start(&bed, &[]);
    assert_eq!(asked.ask("POST /metrics").0, 405);
    assert_eq!(asked.get("/metrics/x").0, 404);
    assert_eq!(asked.get("/").0, 200);
    assert_eq!(asked.ask("HEAD /livez"), (200, String::new()));
    assert_eq!(asked.ask("nonsense").0, 400);
    let port = asked.http.0.clone();
    bed.run(&["relay", "--drain", "--http", &port]).failed_with(1, &["cannot listen on"]);
    bed.run(&["relay", "--drain", "--http", "9186"]).failed_with(2, &["not an address with a port"]);
}

#[test]
fn idle_clients_do_not_block_a_health_probe() {
    let bed = Bed::new();
    let asked = Asked::start(&bed, &[]);
    // Three times the server's connection limit. Each client may be idle for five seconds.
    let silent: Vec<_> = (0..192).map(|_| TcpStream::connect(&asked.http.0).unwrap()).collect();
    let began = Instant::now();
    assert_eq!(asked.get("/livez"), (200, "ok\n".to_owned()));
    assert!(began.elapsed() < Duration::from_secs(5), "it waited for them: {:?}", began.elapsed());
    drop(silent);
}

#[test]
fn all_metric_families_exist_at_startup() {
    let bed = Bed::new();
    let asked = Asked::start(&bed, &[]);
    let before = families(&asked.get("/metrics").1);
    asked.until_ready();
    bed.enqueue(&numbered_lines(20, 3));
    asked.until_metric("posthaste_settled_total", 20.0);
    let after = families(&asked.get("/metrics").1);
    assert_eq!(before, after);
    assert!(after.len() > 35, "{after:?}");
    assert!(
        after.contains("posthaste_unrouted") && after.contains("posthaste_duplicate_risk_total"),
        "{after:?}"
    );
}

/// The outbox's URL through a proxy that starts by refusing connections, and that proxy.
fn through_refusing_proxy(bed: &Bed) -> (String, FaultProxy) {
    let config: tokio_postgres::Config = server_url().parse().unwrap();
    let tokio_postgres::config::Host::Tcp(host) = &config.get_hosts()[0] else { panic!("no TCP") };
    let server = format!("{host}:{}", config.get_ports().first().copied().unwrap_or(5432));
    let proxy = FaultProxy::start(server.clone());
    proxy.set(Fault::Refuse);
    (bed.url().replace(&server, &proxy.address().to_string()), proxy)
}

#[test]
fn an_unavailable_database_is_awaited_and_makes_the_relay_unready() {
    let Some(bed) = Bed::on_postgres() else { return };
    let (url, proxy) = through_refusing_proxy(&bed);
    let options = ["relay", "--http", "127.0.0.1:0", "--to", "null", "--lease", "2s", "--database-url", &url];
    let mut asked = Asked::of(bed.start(&options));
    asked.until_unready("waiting for the database");
    assert_eq!(asked.get("/livez").0, 200, "a start anew would not help");
    asked.relay.wait_for_log("the database cannot be reached; trying again");
    proxy.heal();
    asked.until_ready();
    bed.enqueue(&numbered_lines(20, 3));
    asked.until_metric("posthaste_settled_total", 20.0);
    proxy.set(Fault::Refuse);
    asked.until_unready("");
    proxy.heal();
    asked.until_ready();
    asked.relay.signal("TERM");
    assert_eq!(asked.relay.end().0, Some(0));
}

#[test]
fn fail_fast_drain_and_once_do_not_wait_for_the_database() {
    let Some(bed) = Bed::on_postgres() else { return };
    let (url, _proxy) = through_refusing_proxy(&bed);
    for option in ["--fail-fast", "--drain", "--once"] {
        bed.run(&["relay", option, "--to", "null", "--database-url", &url]).failed_with(1, &["cannot"]);
    }
}

#[test]
fn a_relay_that_waits_for_its_database_can_be_stopped() {
    let Some(bed) = Bed::on_postgres() else { return };
    let (url, _proxy) = through_refusing_proxy(&bed);
    let mut relay = bed.start(&["relay", "--to", "null", "--database-url", &url]);
    relay.wait_for_log("trying again");
    relay.signal("TERM");
    let (code, _, stderr) = relay.end();
    assert_eq!(code, Some(0), "{stderr}");
}

#[test]
fn an_unavailable_broker_makes_the_relay_unready_or_fails_fast() {
    let bed = Bed::new();
    let to = ["--to", "amqp://127.0.0.1:1/?exchange=x"];
    let asked = Asked::start(&bed, &to);
    asked.until_unready("destination default: connection refused");
    let ran = bed.run(&[&["relay", "--fail-fast"][..], &to].concat());
    ran.failed_with(1, &["(RabbitMQ) cannot be reached: connection refused"]);
}
