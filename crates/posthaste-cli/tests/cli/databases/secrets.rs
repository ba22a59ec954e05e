//! Message contents are never logged, at any level or on any error.

use posthaste_test_macros::matrix;

use crate::support::{Fixture, RunResult, run};

/// A payload value, its base64 encoding, and a header value.
const SECRETS: [&str; 3] = ["Zahl4711", "WmFobDQ3MTE", "Kopf4711"];

fn assert_no_secrets(result: &RunResult) {
    for secret in SECRETS {
        assert!(!result.stderr.contains(secret), "{secret} was logged: {}", result.stderr);
    }
}

#[matrix(sqlite, postgres, mysql, mariadb)]
fn no_content_of_a_message_is_logged_at_any_level(fixture: &Fixture) {
    let run_traced = |arguments: &[&str], input: &str| {
        let mut command = fixture.command(arguments);
        command.env("RUST_LOG", "trace");
        let result = run(command, input.as_bytes());
        assert_no_secrets(&result);
        result
    };
    let message = r#""headers":{"name":"Kopf4711"},"idempotency_key":"key""#;
    let lines = [
        format!(r#"{{"event_type":"good","payload":{{"number":"Zahl4711"}},{message}}}"#),
        r#"{"event_type":"bad","payload":{"number":"Zahl4711"},"headers":{"name":"Kopf4711"}}"#.to_owned(),
    ];
    assert_eq!(run_traced(&["enqueue", "--ndjson", "-"], &lines.join("\n")).code, 0);
    // Errors for a duplicate, for invalid JSON and for an invalid line.
    assert_ne!(run_traced(&["enqueue", "--ndjson", "-"], &lines[0]).code, 0);
    let not_json =
        ["enqueue", "--event-type", "e", "--payload", "{Zahl4711", "--content-type", "application/json"];
    assert_eq!(run_traced(&not_json, "").code, 2);
    let invalid_line = r#"{"event_type":"e","payload":"Zahl4711","headers":{"name":["Kopf4711"]}}"#;
    assert_eq!(run_traced(&["enqueue", "--ndjson", "-"], invalid_line).code, 2);
    let result = run_traced(&["relay", "--to=stdout", "--drain"], "");
    assert!(result.stderr.contains("TRACE"), "tracing is enabled: {}", result.stderr);
    assert!(result.stdout.contains("Zahl4711") && result.stdout.contains("Kopf4711"), "{result:?}");
    assert_eq!(run_traced(&["list"], "").code, 0);
    assert_eq!(run_traced(&["status"], "").code, 0);
}
