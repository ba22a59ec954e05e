//! Secrets are never logged, whatever the value of `RUST_LOG`.

use crate::mysql_server::{KINDS, PASSWORD};
use crate::rabbitmq::broker;
use crate::support::{Bed, Ran, run};

const MARK: &str = "m4rk3d-s3cret";

/// The trace-level logs of a relay on `url` whose destination returns a message, and of relays that fail to connect.
fn log(bed: &Bed, url: &str, to: &str) -> String {
    let line = serde_json::json!({ "event_type": "e", "payload": MARK });
    let mut logs = String::new();
    for filter in [
        "trace",
        "lapin=trace,tokio_postgres=trace,mysql_async=trace,rustls=trace,hyper=trace,posthaste=trace",
    ] {
        bed.enqueue(&format!("{line}\n"));
        let mut command = bed.command(&["relay", "--once", "--http", "127.0.0.1:0"]);
        command.env("RUST_LOG", filter).env("POSTHASTE_TO", to).env("POSTHASTE_DATABASE_URL", url);
        let Ran { stderr, .. } = run(command, b"");
        assert!(stderr.contains("DEBUG"), "{stderr}");
        logs.push_str(&stderr);
        for lost in astray(url) {
            let mut command = bed.command(&["relay", "--once", "--to", "null"]);
            command.env("RUST_LOG", filter).env("POSTHASTE_DATABASE_URL", lost);
            let Ran { stderr, code, .. } = run(command, b"");
            assert_ne!(code, 0, "{stderr}");
            logs.push_str(&stderr);
        }
    }
    logs
}

/// URLs with the same credentials, for an unreachable server and for a missing database.
fn astray(url: &str) -> Vec<String> {
    let Some((login, place)) = url.rsplit_once('@') else { return Vec::new() };
    let (server, _) = place.split_once('/').unwrap();
    vec![format!("{login}@127.0.0.1:1/nowhere"), format!("{login}@{server}/nowhere")]
}

fn check(log: &str) {
    let as_bytes = format!("{:?}", MARK.as_bytes());
    let as_numbers = as_bytes.trim_matches(['[', ']']);
    let base64 = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, MARK);
    for secret in [MARK, as_numbers, base64.trim_end_matches('='), "guest:guest", PASSWORD] {
        let place = log.lines().find(|line| line.contains(secret));
        assert_eq!(place, None, "{secret} was logged");
    }
    let foreign = log
        .lines()
        .find(|line| [" lapin", " tokio_postgres", " mysql_async"].iter().any(|name| line.contains(name)));
    assert_eq!(foreign, None);
}

/// A destination with no bound queue, so that the broker returns messages.
fn to() -> String {
    format!("{}/?exchange=amq.topic&routing_key=nobody.{}", broker(), posthaste::MessageId::generate())
}

#[test]
fn neither_payloads_nor_passwords_are_logged_on_sqlite() {
    let bed = Bed::new();
    let log = log(&bed, &bed.url(), &to());
    assert!(log.contains("unroutable"), "{log}");
    check(&log);
}

#[test]
fn neither_payloads_nor_passwords_are_logged_on_postgres() {
    let Some(bed) = Bed::on_postgres() else { return };
    check(&log(&bed, &bed.schema().owner(PASSWORD), &to()));
}

#[test]
fn neither_payloads_nor_passwords_are_logged_on_mysql() {
    for kind in KINDS {
        let bed = Bed::on_mysql(kind);
        let url = bed.mysql().user("SELECT");
        bed.mysql().sql("GRANT ALL ON {}.* TO {}@'%'");
        check(&log(&bed, &url, &to()));
    }
}

#[test]
fn a_json_log_contains_only_json() {
    let bed = Bed::new();
    bed.enqueue_one(&["--event-type", "e"]);
    let ran = bed.run(&["relay", "--drain", "--to", "null", "--log-format", "json", "--log-level", "debug"]);
    let mut said = false;
    for line in ran.stderr.lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        said |= line["message"].as_str().is_some_and(|text| text.starts_with("published 1 message"));
    }
    assert!(said, "{}", ran.stderr);
    ran.succeeded();
    let failing = ["relay", "--drain", "--log-format", "json", "--to", "null", "--http", "192.0.2.1:1"];
    let ran = bed.run(&failing);
    let line: serde_json::Value = serde_json::from_str(ran.stderr.lines().last().unwrap()).unwrap();
    assert_eq!((ran.code, &line["level"]), (1, &"ERROR".into()), "{}", ran.stderr);
    assert!(line["message"].as_str().unwrap().contains("cannot listen on"), "{}", ran.stderr);
}
