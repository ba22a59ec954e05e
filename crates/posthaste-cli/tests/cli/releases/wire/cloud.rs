//! What SQS, SNS and Pub/Sub deliver.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use posthaste_test_macros::needs;
use posthaste_testkit::broker::{Emulated, Received};
use serde_json::json;

use super::cases::{PIN, POSITIONS, SEVERAL, drain, fill};
use super::{check, escaped};
use crate::support::Fixture;

/// Creates a queue or topic. Returns it and its URL.
async fn create(service: &str, suffix: &str) -> (Emulated, String) {
    let emulated = Emulated::create(service, suffix).await;
    let access = match service {
        "pubsub" => "authenticate=false",
        _ => "region=us-east-1&access_key_id=test&secret_access_key=test",
    };
    let url = format!("{service}://{}?endpoint=http://{}&{access}", emulated.resource, emulated.address);
    (emulated, url)
}

async fn check_service(service: &str, suffix: &str) {
    check(&format!("{service}{suffix}"), async |case| {
        let (emulated, url) = create(service, suffix).await;
        case.relay(&url, "");
        let messages = emulated.received().await.into_iter().map(|Received { mut raw, decoded }| {
            // Pub/Sub does not encode the body.
            raw.entry(":body".into()).or_insert_with(|| escaped(&decoded.payload.unwrap_or_default()));
            raw
        });
        messages.collect()
    })
    .await;
}

#[needs(emulators)]
#[tokio::test]
async fn sqs() {
    check_service("sqs", "").await;
    check_service("sqs", ".fifo").await;
}

#[needs(emulators)]
#[tokio::test]
async fn sns() {
    check_service("sns", ".fifo").await;
}

#[needs(emulators)]
#[tokio::test]
async fn pubsub() {
    check_service("pubsub", "").await;
}

#[needs(emulators)]
#[tokio::test]
async fn a_fifo_queue_or_topic_gets_each_replay_and_the_chosen_id() {
    for service in ["sqs", "sns"] {
        let fixture = Fixture::bare();
        let (emulated, url) = create(service, ".fifo").await;
        fill(&fixture, "outbox", &["'e', 't', 'k', 'paid', NULL, 'text', NULL"]);
        for _ in 0..3 {
            drain(&fixture, "", &url, "deduplication_id = 'shop:{message_id}'");
            fixture.ok(&["replay", "--all", "--yes"]);
        }

        let messages = emulated.received().await;
        let ids: Vec<_> = messages.iter().map(|message| message.raw[":deduplication"].as_str()).collect();
        let ["shop:paid", first, second] = ids[..] else { panic!("{service}: {ids:?}") };
        assert!(first != second && [first, second].iter().all(|id| id.starts_with("shop:paid#")), "{ids:?}");
    }
}

/// Rows with each number of headers, combined with everything else that takes an attribute.
fn crowded_rows(counts: RangeInclusive<usize>) -> Vec<String> {
    let mut rows = Vec::new();
    for count in counts {
        for mut headers in [
            json!({}),
            json!({ "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" }),
            json!({ "goog illegal": "v" }),
            json!({ "x-outbox-name": "own" }),
            json!({ "x-outbox-adopted": { "from": "events" } }),
        ] {
            for number in 0..count {
                headers[format!("z{number}")] = "v".into();
            }
            for rest in
                ["'t', 'k', NULL, 'a/b', 'text'", "'t', 'k', NULL, NULL, NULL", "'', '', NULL, NULL, X'ff'"]
            {
                rows.push(format!("'e', {rest}, '{headers}'"));
            }
        }
    }
    rows
}

/// Compares each message with what it is without the outbox's name and the position.
async fn check_no_displacement(service: &str, limit: usize, rows: &[String]) {
    let deliver = async |configuration| {
        let fixture = Fixture::bare();
        let (emulated, url) = create(service, "").await;
        fill(&fixture, "a_outbox", rows);
        drain(&fixture, configuration, &url, PIN);
        let messages = emulated.received().await.into_iter().map(|mut message| {
            message.raw.retain(|name, _| !name.starts_with(':'));
            (message.raw["x-outbox-message-id"].clone(), message)
        });
        messages.collect::<BTreeMap<_, _>>()
    };
    let plain = deliver("database.table = 'a_outbox'").await;
    assert_eq!(plain.len(), rows.len());

    for (configuration, added) in
        [(SEVERAL, &["x-outbox-name"][..]), (POSITIONS, &["x-outbox-name", "x-outbox-position"])]
    {
        let messages = deliver(configuration).await;
        for (id, Received { raw: before, .. }) in &plain {
            let Received { raw: after, decoded } = &messages[id];
            // If headers have taken every place, the JSON object needs one of them.
            let is_full = before.keys().filter(|name| !name.starts_with("x-outbox-headers")).count() == limit;
            for name in before.keys().filter(|name| !after.contains_key(*name)) {
                assert!(is_full && name == "x-outbox-attempt", "{name} is displaced: {after:?}");
            }
            assert!(after.len() <= limit, "{after:?}");
            for name in added.iter().filter(|name| !after.contains_key(**name)) {
                assert_eq!(after.len(), limit, "there is room for {name}: {after:?}");
                assert!(decoded.headers.contains_key(*name), "{name} is lost: {after:?}");
            }
        }
    }
}

#[needs(emulators)]
#[tokio::test]
async fn the_name_and_the_position_displace_no_attribute_of_sqs() {
    check_no_displacement("sqs", 10, &crowded_rows(1..=8)).await;
}

#[needs(emulators)]
#[tokio::test]
async fn the_name_and_the_position_displace_no_attribute_of_pubsub() {
    check_no_displacement("pubsub", 100, &crowded_rows(92..=97)).await;
}

#[needs(emulators)]
#[tokio::test]
async fn listed_headers_are_always_attributes_of_sqs_and_sns() {
    let rows = crowded_rows(3..=8);
    for service in ["sqs", "sns"] {
        let fixture = Fixture::bare();
        let (emulated, url) = create(service, "").await;
        fill(&fixture, "a_outbox", &rows);
        drain(&fixture, POSITIONS, &url, "attribute_headers = ['x-outbox-name', 'Z2']");

        let messages = emulated.received().await;
        assert_eq!(messages.len(), rows.len());
        for Received { raw, decoded } in messages {
            for name in ["x-outbox-name", "z2", "x-outbox-message-id", "x-outbox-event-type"] {
                assert!(raw.contains_key(name), "{service}: no {name} in {raw:?}");
            }
            assert!(decoded.headers.contains_key("x-outbox-position"), "{service}: {raw:?}");
        }
    }
}
