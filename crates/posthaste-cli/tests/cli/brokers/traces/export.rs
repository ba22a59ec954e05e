//! The variables, the transports, and collectors that fail.

use posthaste_testkit::broker::create_certificates;
use posthaste_testkit::{Fault, FaultProxy};
use tonic::transport::{Certificate, Identity, ServerTlsConfig};

use super::collector::{Collector, attribute};
use super::{ENDPOINT, drain};
use crate::support::{Fixture, Running, numbered_lines, run, until};

const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";
const HEADERS: &str = "OTEL_EXPORTER_OTLP_HEADERS";
const CANNOT_EXPORT: &str = "cannot export spans";

fn warnings(log: &str) -> usize {
    log.lines().filter(|line| line.starts_with("warning: ") || line.contains(" WARN ")).count()
}

/// Publishes one message, and returns the log, which must show no secret.
fn publish_one(fixture: &Fixture, endpoint: &str, variables: &[(&str, &str)]) -> String {
    fixture.enqueue_one(&["--event-type=e"]);
    let mut command = drain(fixture, endpoint, &["--to=null", "--retry-period=1h"]);
    command.envs(variables.iter().copied());
    let result = run(command, b"");
    assert!(result.code == 0 && !result.stderr.contains("s3cret"), "{result:?}");
    assert_eq!(fixture.list(&["--state=pending"]).len(), 0);
    result.stderr
}

#[test]
fn each_protocol_carries_spans_headers_and_the_resource() {
    let fixture = Fixture::new();
    for (protocol, compression, content_type) in [
        ("", "", "application/x-protobuf"),
        ("http/json", "none", "application/json"),
        ("HTTP/JSON ", "gzip", "application/json"),
        ("grpc", "", "application/grpc"),
        ("grpc", "gzip", "application/grpc"),
    ] {
        let collector = Collector::new();
        let variables = [
            (PROTOCOL, protocol),
            (HEADERS, "api-key=s3cret%2520%20a=b, tenant = m%C3%BCller,"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", compression),
            ("OTEL_RESOURCE_ATTRIBUTES", "team=a%2Cb"),
            ("OTEL_SERVICE_NAME", ""),
            ("HTTP_PROXY", &format!("http://127.0.0.1:{}", posthaste_testkit::reserve_port())),
            ("RUST_LOG", "trace"),
        ];
        let log = publish_one(&fixture, &format!("http://ann:s3cret@{}", collector.address), &variables);
        assert_eq!(warnings(&log), 0, "{log}");
        assert_eq!(collector.spans().len(), 1, "{protocol}");
        let export = collector.exports().remove(0);
        let headers =
            ["content-type", "api-key", "tenant", "authorization"].map(|name| &export.headers[name]);
        assert_eq!(headers, [content_type, "s3cret%20 a=b", "müller", "Basic YW5uOnMzY3JldA=="]);
        let is_compressed =
            ["content-encoding", "grpc-encoding"].iter().any(|it| export.headers.contains_key(*it));
        assert_eq!(is_compressed, compression == "gzip");
        let resource = &export.request.resource_spans[0].resource.as_ref().unwrap().attributes;
        assert_eq!(["service.name", "team"].map(|key| attribute(resource, key)), ["posthaste", "a,b"]);
    }
}

#[test]
fn specific_variables_override_general_ones() {
    let (fixture, collector) = (Fixture::new(), Collector::new());
    let general = format!("{}/otlp/?token=s3cret", collector.url());
    let resource = ("OTEL_RESOURCE_ATTRIBUTES", "service.name=attribute");
    publish_one(&fixture, &general, &[resource, ("RUST_LOG", "off")]);
    let specific = [
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &*format!("{}/spans", collector.url())),
        ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/json"),
        (PROTOCOL, "grpc"),
        ("OTEL_SERVICE_NAME", "relay"),
        resource,
    ];
    publish_one(&fixture, &general, &specific);
    publish_one(&fixture, &collector.address, &[(PROTOCOL, "grpc"), ("OTEL_EXPORTER_OTLP_INSECURE", "true")]);
    let exports = collector.exports().into_iter().map(|export| {
        let resource = &export.request.resource_spans[0].resource.as_ref().unwrap().attributes;
        format!("{} {}", export.uri, attribute(resource, "service.name"))
    });
    let expected = ["/otlp/v1/traces?token=s3cret attribute", "/spans relay", " posthaste"];
    assert_eq!(exports.collect::<Vec<_>>(), expected);
}

#[test]
fn the_export_can_be_turned_off() {
    let (fixture, collector) = (Fixture::new(), Collector::new());
    for variable in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")] {
        let log = publish_one(&fixture, &collector.url(), &[variable]);
        assert!(!log.contains("traces"), "{log}");
    }
    assert_eq!(collector.exports().len(), 0);
    // Without an endpoint the variables are not even read. This command never connects.
    let warns = |variable: (&str, &str)| {
        let mut command = fixture.command(&["config", "check", "--to=null"]);
        command.envs([(PROTOCOL, "invalid"), variable]);
        run(command, b"").stderr.contains(PROTOCOL)
    };
    assert_eq!([(ENDPOINT, " "), ("OTEL_TRACES_EXPORTER", "otlp")].map(warns), [false, true]);
}

#[test]
fn an_invalid_value_is_named_and_stops_nothing() {
    let fixture = Fixture::new();
    for (name, value, is_exported) in [
        (ENDPOINT, "s3cret", false),
        (ENDPOINT, "ftp://s3cret@127.0.0.1", false),
        (PROTOCOL, "s3cret", false),
        ("OTEL_TRACES_EXPORTER", "zipkin", false),
        (HEADERS, "a=b,Authorization: Bearer s3cret", true),
        (HEADERS, "a=s3cret%0A", true),
        ("OTEL_RESOURCE_ATTRIBUTES", "s3cret", true),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s", true),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "zstd", true),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0", true),
        ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "99999999999999", true),
        ("OTEL_TRACES_SAMPLER", "xray", true),
        ("OTEL_SDK_DISABLED", "1", true),
    ] {
        let collector = Collector::new();
        let log = publish_one(&fixture, &collector.url(), &[(name, value)]);
        assert_eq!((log.matches(name).count(), warnings(&log)), (1, 1), "{log}");
        assert_eq!(collector.spans().len(), usize::from(is_exported), "{name}");
    }
}

fn tls_collector(fixture: &Fixture) -> Collector {
    create_certificates(&fixture.path(""));
    let read = |name| std::fs::read(fixture.path(name)).unwrap();
    let tls = ServerTlsConfig::new().identity(Identity::from_pem(read("server.crt"), read("server.key")));
    Collector::with_tls(tls.client_ca_root(Certificate::from_pem(read("ca.crt"))))
}

#[test]
fn tls_verifies_both_sides_and_reloads_its_files() {
    for protocol in ["http/protobuf", "grpc"] {
        let fixture = Fixture::new();
        let collector = tls_collector(&fixture);
        let endpoint = format!("https://{}", collector.address);
        let variables = [
            (PROTOCOL, protocol),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "trusted.crt"),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "client.crt"),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "client.key"),
            ("OTEL_BSP_SCHEDULE_DELAY", "0"),
        ];
        let log = publish_one(&fixture, &endpoint, &variables);
        assert!(log.contains("traces are not exported") && log.contains("trusted.crt"), "{log}");

        let trust = |name| std::fs::copy(fixture.path(name), fixture.path("trusted.crt")).unwrap();
        trust("other-ca.crt");
        fixture.enqueue_one(&["--event-type=e"]);
        let mut command = fixture.command(&["relay", "--to=null"]);
        command.env(ENDPOINT, &endpoint).envs(variables).stderr(std::process::Stdio::piped());
        let mut relay = Running::new(command.spawn().unwrap());
        let warning = relay.wait_for_log(CANNOT_EXPORT);
        assert!(warning.contains("certificate"), "{warning}");
        trust("ca.crt");
        fixture.enqueue_one(&["--event-type=e"]);
        until("a span", || collector.spans().len() == 1);
    }
}

#[test]
fn a_failing_collector_causes_few_warnings() {
    let (fixture, collector) = (Fixture::new(), Collector::new());
    let closed = format!("http://127.0.0.1:{}/s3cret", posthaste_testkit::reserve_port());
    let refusing = format!("{}/refuse/s3cret", collector.url());
    for (endpoint, protocol, cause) in
        [(&closed, "", "refused"), (&closed, "grpc", "refused"), (&refusing, "", "401")]
    {
        fixture.enqueue(&numbered_lines(200, 10));
        let variables =
            [(PROTOCOL, protocol), (HEADERS, "key=s3cret"), ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")];
        let log = publish_one(&fixture, endpoint, &variables);
        // On a slow machine, the time for the last export can run out first.
        assert!(log.contains(cause) || log.contains("did not answer in time"), "{log}");
        assert!((1..=3).contains(&warnings(&log)), "{log}");
    }
}

#[test]
fn a_hanging_collector_holds_up_neither_messages_nor_the_exit() {
    let (fixture, collector) = (Fixture::new(), Collector::new());
    let proxy = FaultProxy::start(&collector.address);
    proxy.set(Fault::Blackhole);
    for protocol in ["http/protobuf", "grpc"] {
        fixture.enqueue(&numbered_lines(200, 10));
        // These timeouts are longer than the test may take.
        let variables = [
            (PROTOCOL, protocol),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000"),
            ("OTEL_BSP_EXPORT_TIMEOUT", "3600000"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "2"),
        ];
        let log = publish_one(&fixture, &format!("http://{}", proxy.address()), &variables);
        assert!(log.contains("did not answer in time"), "{log}");
    }
}
