//! What each destination sends, compared with `wire/recorded/`. Consumers depend on all of it, so a change is a decision.

mod brokers;
mod cases;
#[cfg(all(feature = "pubsub", feature = "sns", feature = "sqs"))]
mod cloud;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;

use posthaste_test_support::Receiver;

use self::cases::{CASES, Case};
use super::RECORDS;

/// A message's headers or attributes. The names of its other parts, such as `:body`, begin with a colon.
type Fields = BTreeMap<String, String>;

/// Bytes as one line of text.
fn escaped(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string().replace("\\\"", "\"")
}

/// Compares what arrives in each case with the recording. `deliver` relays a case to an empty destination, and reads that.
async fn check(destination: &str, mut deliver: impl AsyncFnMut(&Case) -> Vec<Fields>) {
    let mut actual = String::new();
    for case in CASES {
        let mut messages = deliver(case).await;
        assert!(!messages.is_empty(), "nothing arrived with {}", case.name);
        // Keys and outboxes have no order among each other.
        messages.sort();
        for message in messages {
            writeln!(actual, "== {}", case.name).unwrap();
            for (name, value) in message {
                writeln!(actual, "{name} = <{value}>").unwrap();
            }
        }
    }

    let path = format!("{RECORDS}/../wire/recorded/{destination}.txt");
    if std::env::var_os("POSTHASTE_TEST_UPDATE_WIRE").is_some() {
        fs::write(&path, &actual).unwrap();
    }
    let recorded = fs::read_to_string(&path).unwrap();
    let difference = recorded.lines().zip(actual.lines()).find(|(recorded, actual)| recorded != actual);
    assert!(
        recorded == actual,
        "consumers of {destination} receive something else, first at {difference:?}; \
         run this test with POSTHASTE_TEST_UPDATE_WIRE=1, and review `git diff`"
    );
}

#[tokio::test]
async fn stdout() {
    let fields = |line: &str| Fields::from([(":line".into(), line.into())]);
    check("stdout", async |case| case.relay("stdout", "").lines().map(fields).collect()).await;
}

fn post(case: &Case, settings: &str) -> Vec<Fields> {
    let receiver = Receiver::new();
    let secret = "secret = 'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw'";
    case.relay(&receiver.url("/{event_type}"), &format!("{secret}\n{settings}"));
    let messages = receiver.requests().into_iter().map(|request| {
        let mut fields = request.headers;
        for name in ["host", "user-agent", "webhook-timestamp", "webhook-signature"] {
            *fields.get_mut(name).expect(name) = "varies".into();
        }
        fields.insert(":path".into(), request.uri);
        fields.insert(":body".into(), escaped(&request.body));
        fields
    });
    messages.collect()
}

#[tokio::test]
async fn webhook() {
    let settings = "headers = { x-route = '/orders/{id}', x-braces = '{{id}} {}' }";
    check("webhook", async |case| post(case, settings)).await;
}

#[tokio::test]
async fn webhook_cloud_events() {
    check("webhook-cloud-events", async |case| post(case, "cloudevents = true")).await;
}

#[tokio::test]
async fn webhook_batches() {
    // Each message has its own URL, so timing does not decide what a batch holds.
    check("webhook-batches", async |case| post(case, "batch_size = 10")).await;
}
