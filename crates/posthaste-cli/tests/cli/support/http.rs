//! A relay that serves its health and metrics, and a client for them.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::{Fixture, Running, until_matches};

/// A relay that serves HTTP.
pub(crate) struct HttpRelay {
    pub(crate) process: Running,
    pub(crate) http: Http,
}

/// A client for a relay's HTTP address.
#[derive(Debug)]
pub(crate) struct Http(pub(crate) String);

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
pub(crate) fn value_of(metrics: &str, name: &str) -> Option<f64> {
    let line =
        metrics.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ')))?;
    line[name.len()..].trim().parse().ok()
}

/// The names of the metric families.
pub(crate) fn families(metrics: &str) -> BTreeSet<String> {
    let types = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    types.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}
