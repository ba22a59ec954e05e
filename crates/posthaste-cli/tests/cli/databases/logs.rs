//! Secrets are never logged, whatever the value of `RUST_LOG`.

use posthaste_test_macros::needs;
use posthaste_test_support::shared::rabbitmq_url;

use crate::support::{Engine, Fixture, MYSQL_ENGINES, PASSWORD, RunResult, run};

const MARK: &str = "m4rk3d-s3cret";

/// The trace-level logs of a relay on `url` whose destination returns a message, and of relays that fail to connect.
fn log(fixture: &Fixture, url: &str, to: &str) -> String {
    let line = serde_json::json!({ "event_type": "e", "payload": MARK });
    let mut logs = String::new();
    for filter in [
        "trace",
        "lapin=trace,tokio_postgres=trace,mysql_async=trace,rustls=trace,hyper=trace,posthaste=trace",
    ] {
        fixture.enqueue(&format!("{line}\n"));
        let mut command = fixture.command(&["relay", "--once", "--http", "127.0.0.1:0"]);
        command.env("RUST_LOG", filter).env("POSTHASTE_TO", to).env("POSTHASTE_DATABASE_URL", url);
        let RunResult { stderr, .. } = run(command, b"");
        assert!(stderr.contains("DEBUG"), "{stderr}");
        logs.push_str(&stderr);
        for broken_url in broken_urls(url) {
            let mut command = fixture.command(&["relay", "--once", "--to", "null"]);
            command.env("RUST_LOG", filter).env("POSTHASTE_DATABASE_URL", broken_url);
            let RunResult { stderr, code, .. } = run(command, b"");
            assert_ne!(code, 0, "{stderr}");
            logs.push_str(&stderr);
        }
    }
    logs
}

/// URLs with the same credentials, for an unreachable server and for a missing database.
fn broken_urls(url: &str) -> Vec<String> {
    let Some((login, rest)) = url.rsplit_once('@') else { return Vec::new() };
    let (server, _) = rest.split_once('/').unwrap();
    vec![format!("{login}@127.0.0.1:1/nowhere"), format!("{login}@{server}/nowhere")]
}

fn check(log: &str) {
    let as_bytes = format!("{:?}", MARK.as_bytes());
    let as_numbers = as_bytes.trim_matches(['[', ']']);
    let base64 = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, MARK);
    for secret in [MARK, as_numbers, base64.trim_end_matches('='), "guest:guest", PASSWORD] {
        let leak = log.lines().find(|line| line.contains(secret));
        assert_eq!(leak, None, "{secret} was logged");
    }
    let foreign = log
        .lines()
        .find(|line| [" lapin", " tokio_postgres", " mysql_async"].iter().any(|name| line.contains(name)));
    assert_eq!(foreign, None);
}

/// A destination with no bound queue, so that the broker returns messages.
fn to() -> String {
    format!("{}/?exchange=amq.topic&routing_key=nobody.{}", rabbitmq_url(), posthaste::MessageId::generate())
}

#[needs(rabbitmq)]
#[test]
fn neither_payloads_nor_passwords_are_logged_on_sqlite() {
    let fixture = Fixture::new();
    let log = log(&fixture, &fixture.url(), &to());
    assert!(log.contains("unroutable"), "{log}");
    check(&log);
}

#[needs(postgres, rabbitmq)]
#[test]
fn neither_payloads_nor_passwords_are_logged_on_postgres() {
    let fixture = Fixture::on(Engine::Postgres);
    check(&log(&fixture, &fixture.schema().superuser(PASSWORD), &to()));
}

#[needs(mysql, mariadb, rabbitmq)]
#[test]
fn neither_payloads_nor_passwords_are_logged_on_mysql() {
    for engine in MYSQL_ENGINES {
        let fixture = Fixture::on(engine);
        let url = fixture.mysql().user("SELECT");
        fixture.mysql().sql("GRANT ALL ON {}.* TO {}@'%'");
        check(&log(&fixture, &url, &to()));
    }
}

#[test]
fn a_json_log_contains_only_json() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    let result =
        fixture.run(&["relay", "--drain", "--to", "null", "--log-format", "json", "--log-level", "debug"]);
    let mut has_summary = false;
    for line in result.stderr.lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        has_summary |= line["message"].as_str().is_some_and(|text| text.starts_with("published 1 message"));
    }
    assert!(has_summary, "{}", result.stderr);
    result.succeeded();
    let failing = ["relay", "--drain", "--log-format", "json", "--to", "null", "--http", "192.0.2.1:1"];
    let result = fixture.run(&failing);
    let line: serde_json::Value = serde_json::from_str(result.stderr.lines().last().unwrap()).unwrap();
    assert_eq!((result.code, &line["level"]), (1, &"ERROR".into()), "{}", result.stderr);
    assert!(line["message"].as_str().unwrap().contains("cannot listen on"), "{}", result.stderr);
}
