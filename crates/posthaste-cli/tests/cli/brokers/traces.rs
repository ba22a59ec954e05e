//! The export of traces.

#[cfg(feature = "otel")]
mod collector;
#[cfg(feature = "otel")]
mod export;
#[cfg(feature = "otel")]
mod spans;

use std::process::Command;

use crate::support::Fixture;

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// A relay that drains the outbox, and exports to `endpoint`.
fn drain(fixture: &Fixture, endpoint: &str, arguments: &[&str]) -> Command {
    let mut command = fixture.command(&["relay", "--drain", "--lease=5m"]);
    command.args(arguments).env(ENDPOINT, endpoint);
    command
}

#[cfg(not(feature = "otel"))]
#[test]
fn a_binary_without_the_feature_names_it_once() {
    let fixture = Fixture::new();
    let endpoint = format!("http://127.0.0.1:{}", posthaste_testkit::reserve_port());
    let result = crate::support::run(drain(&fixture, &endpoint, &["--to=null"]), b"");
    assert_eq!((result.code, result.stderr.matches("--features otel").count()), (0, 1), "{result:?}");
}
