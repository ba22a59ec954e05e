//! The files from the last release's `init` give the same retries and the same schema as they did in that release.

use std::fs;

use lapin::options::BasicGetOptions;
use lapin::{Connection, ConnectionProperties};
use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Receiver;
use posthaste_test_support::shared::rabbitmq_url;

use super::RECORDS;
use crate::support::{Engine, Fixture, exchange, run};

/// What the release's `config check` says about each of its files.
const RETRIES: [&str; 8] = [
    "retry_period = \"24h\"",
    "retry_backoff = \"exponential\"",
    "retry_base = \"1s\"",
    "retry_cap = \"5m\"",
    "grace_period = \"24h\"",
    "on_dead = \"park\"",
    "retried for about 1d (585 attempts)",
    "Its key is parked",
];

/// What the release's `migrate` adds with each of its files, apart from the enqueue routine.
const ADDITIONS: &str = "aggregate-index,idempotency-key-index,time-index,history,relay-health";

/// MySQL's JSON layout would round this number and reorder the keys.
const PAYLOAD: &str = r#"{"b":12345678901234567.89,"a":1}"#;

/// Writes a recorded file, with the URLs of the test's database and destination.
fn write_configuration(fixture: &Fixture, destination: &str, url: &str) {
    let database = fixture.pick("sqlite", "postgres", "mysql");
    let recorded = fs::read_to_string(format!("{RECORDS}/init/{database}-{destination}.toml")).unwrap();
    let lines = recorded.lines().map(|line| match line.split_once(" = ") {
        Some(("url", _)) => format!("url = '{}'\n", fixture.url()),
        Some(("to", _)) => format!("to = '{url}'\n"),
        _ => format!("{line}\n"),
    });
    fixture.file("posthaste.toml", lines.collect::<String>());
}

/// Runs a command that has no settings other than the file's.
fn with_configuration(fixture: &Fixture, arguments: &[&str]) -> String {
    let mut command = fixture.command(&[arguments, &["--config", "posthaste.toml"]].concat());
    command.env_remove("POSTHASTE_DATABASE_URL");
    run(command, b"").succeeded()
}

/// Checks the retries and the schema, and publishes [`PAYLOAD`]. Returns the effective settings.
fn check_and_publish(fixture: &Fixture) -> String {
    let settings = with_configuration(fixture, &["config", "check"]);
    for expected in RETRIES {
        assert!(settings.contains(expected), "no {expected} in {settings}");
    }

    with_configuration(fixture, &["migrate"]);
    let routine = fixture.pick("", ",enqueue-function", ",enqueue-function");
    assert_eq!(
        fixture.ok(&["migrate", "--check", "--add", &format!("{ADDITIONS}{routine}")]),
        "up to date\n"
    );

    with_configuration(fixture, &["enqueue", "--event-type", "order.paid", "--payload", PAYLOAD]);
    with_configuration(fixture, &["relay", "--drain", "--strict"]);
    settings
}

#[matrix(sqlite, postgres, mysql)]
fn the_file_for_a_webhook_keeps_its_meaning(engine: Engine) {
    let fixture = &Fixture::bare_on(engine);
    let receiver = Receiver::new();
    write_configuration(fixture, "webhook", &receiver.url("/events"));
    fs::create_dir(fixture.path("posthaste-secrets")).unwrap();
    fixture.file("posthaste-secrets/webhook-secret", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n");

    let settings = check_and_publish(fixture);
    assert!(settings.contains("isolate_event_types = true"), "{settings}");

    let requests = receiver.requests();
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].body, PAYLOAD);
    assert!(requests[0].headers.contains_key("webhook-signature"));
}

#[needs(rabbitmq, postgres, mysql)]
#[test]
fn the_files_for_rabbitmq_keep_their_meaning() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let connection =
        runtime.block_on(Connection::connect(&rabbitmq_url(), ConnectionProperties::default())).unwrap();
    let (channel, exchange, queue) = runtime.block_on(exchange(&connection));

    for engine in [Engine::Sqlite, Engine::Postgres, Engine::MySql] {
        let fixture = &Fixture::bare_on(engine);
        write_configuration(fixture, "rabbitmq", &format!("{}?exchange={exchange}", rabbitmq_url()));
        check_and_publish(fixture);

        let next = channel.basic_get(queue.as_str().into(), BasicGetOptions { no_ack: true });
        let message = runtime.block_on(next).unwrap().expect("the queue is empty");
        assert_eq!(message.delivery.data, PAYLOAD.as_bytes(), "{engine:?}");
    }
}
