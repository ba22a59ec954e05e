//! The library's webhook consumer, on the requests of the binary.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use base64::prelude::{BASE64_STANDARD, Engine};
use posthaste::internal::signing_keys;
use posthaste::webhook::{Verifier, WebhookEvent};
use posthaste::{Inbox, Message, Outbox, TypedEvent};
use posthaste_test_support::{Receiver, Request};
use rusqlite::Connection;

use crate::support::Fixture;

pub(super) const SECRETS: [&str; 2] =
    ["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX"];

#[derive(serde::Serialize, serde::Deserialize)]
struct Paid {
    id: u32,
}

impl TypedEvent for Paid {
    const TYPE: &str = "order.paid";
}

pub(super) fn enqueue(fixture: &Fixture, table: &str, messages: &[Message]) {
    let mut connection = Connection::open(fixture.database()).unwrap();
    let tx = connection.transaction().unwrap();
    for message in messages {
        Outbox::new(table).unwrap().enqueue(&tx, message).unwrap();
    }
    tx.commit().unwrap();
}

/// Drains the outbox into a webhook, and signs with both secrets.
pub(super) fn deliver(fixture: &Fixture, options: &[&str]) -> Vec<Request> {
    let receiver = Receiver::new();
    let secrets = format!("secret_file={}", fixture.file("secrets", SECRETS.join("\n")));
    fixture.ok(&[&["relay", "--drain", "--to", &receiver.url("/"), "--set", &secrets], options].concat());
    receiver.requests()
}

fn header_map(headers: &BTreeMap<String, String>) -> HeaderMap {
    // Like a server, this accepts UTF-8. `HeaderValue::from_str` accepts only ASCII.
    let from_bytes = |value: &String| HeaderValue::from_bytes(value.as_bytes()).unwrap();
    headers.iter().map(|(name, value)| (name.parse().unwrap(), from_bytes(value))).collect()
}

pub(super) fn parse_all(requests: &[Request], secret: &str) -> Vec<WebhookEvent> {
    let verifier = Verifier::new(secret).unwrap();
    requests.iter().flat_map(|it| verifier.parse(&header_map(&it.headers), &it.body).unwrap()).collect()
}

#[test]
fn a_consumer_that_filters_by_type_gets_every_event_of_a_batch() {
    let fixture = Fixture::new();
    let paid = (0..20).map(|id| Message::of(&Paid { id }).unwrap().aggregate("order", 1));
    enqueue(&fixture, "outbox", &paid.chain([Message::new("other").bytes(vec![0xff])]).collect::<Vec<_>>());
    let requests = deliver(&fixture, &["--set", "batch_size=10"]);
    assert!(requests.len() < 20);

    let events = parse_all(&requests, SECRETS[0]);
    let ids: Vec<_> = events.iter().filter_map(|event| Some(event.parse::<Paid>().unwrap()?.id)).collect();
    assert_eq!(ids, (0..20).collect::<Vec<_>>());
}

#[test]
fn the_inbox_rows_name_the_outbox_and_do_not_depend_on_batches() {
    let fixture = Fixture::new();
    for table in ["a_outbox", "b_outbox"] {
        fixture.ok(&["migrate", "--table", table]);
        enqueue(&fixture, table, &[Message::new("e").idempotency_key("1.0 é%2E")]);
    }

    let inbox = Inbox::new("outbox").unwrap();
    let consumer = "c".repeat(128);
    let mut connection = Connection::open(fixture.database()).unwrap();
    for (setting, is_new) in [("cloudevents=false", true), ("batch_size=10", false)] {
        fixture.sql("UPDATE a_outbox SET status = 0; UPDATE b_outbox SET status = 0");
        let events = parse_all(&deliver(&fixture, &["--outboxes=?_outbox", "--set", setting]), SECRETS[0]);
        let tx = connection.transaction().unwrap();
        let results: Vec<_> =
            events.iter().map(|it| inbox.first_delivery(&tx, &consumer, it).unwrap()).collect();
        assert_eq!(results, [is_new; 2]);
        tx.commit().unwrap();
    }

    let first = fixture.value("SELECT min(consumer || ' ' || message_id) FROM outbox_inbox");
    assert_eq!(first, format!("{consumer}/a_outbox a_outbox:1.0 é%2E"));
}

/// The headers of a request from 2021.
fn signed(body: &str) -> BTreeMap<String, String> {
    let key = signing_keys::decode_all([SECRETS[0]], "").unwrap().remove(0);
    let signature = format!("v1,{}", BASE64_STANDARD.encode(key.sign("a", "1614265330", body.as_bytes())));
    let pairs = [("webhook-id", "a"), ("webhook-timestamp", "1614265330"), ("webhook-signature", &signature)];
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

fn parse_with(body: &str, name: &str, value: &str) -> Result<Vec<WebhookEvent>, String> {
    let mut headers = signed(body);
    headers.insert(name.to_owned(), value.to_owned());
    let verifier = Verifier::new(SECRETS[0]).unwrap().tolerance(Duration::MAX);
    verifier.parse(&header_map(&headers), body.as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn forged_and_old_requests_are_refused() {
    let valid = signed("{}");
    for (name, right) in &valid {
        parse_with("{}", name, right).unwrap();
        for wrong in ["", "é", "nan", "v1,", &"9".repeat(5_000), &u64::MAX.to_string(), &format!("{right}0")]
        {
            parse_with("{}", name, wrong).unwrap_err();
        }
    }
    let signature = &valid["webhook-signature"];
    parse_with("{ }", "webhook-signature", signature).unwrap_err();
    parse_with("{}", "webhook-signature", &signature.replace("v1,", "v2,")).unwrap_err();
    assert!(parse_with("{}", "x-outbox-tombstone", "true").unwrap()[0].payload.is_some());

    let error = Verifier::new(SECRETS[0]).unwrap().parse(&header_map(&valid), b"{}").unwrap_err();
    assert!(error.to_string().contains("clock"), "{error}");
}

#[test]
fn a_secret_can_have_the_forms_of_the_relay_s_file() {
    let [right, other] = SECRETS;
    let accepts = |secrets: &str| {
        Verifier::new(secrets).unwrap().tolerance(Duration::MAX).parse(&header_map(&signed("")), b"").is_ok()
    };
    for secrets in [&right[6..], &format!("\u{feff}{other}\r\n{right}\r\n"), &format!("{other:?}, {right:?}")]
    {
        assert!(accepts(secrets), "{secrets}");
    }
    assert!(!accepts(other));

    for malformed in ["", " \n", "whsec_", "whsec_c2hvcnQ=", &format!("{right}!")] {
        assert!(Verifier::new(malformed).unwrap_err().to_string().contains("secret"));
    }
}

#[test]
fn a_batch_keeps_the_bytes_of_its_payloads_and_a_malformed_one_is_refused() {
    let parse = |body| parse_with(body, "content-type", "Application/CloudEvents-Batch+JSON; charset=utf-8");
    let events =
        parse(r#"[ {"data": 1e999 , "id": "1"}, {"id": "2", "data":null}, {"id": "3", "data_base64": ""} ]"#);
    let payloads: Vec<_> = events.unwrap().into_iter().map(|event| event.payload.unwrap()).collect();
    assert_eq!(payloads, [" 1e999 ", "null", ""]);

    for body in [
        "",
        "{}",
        "[1]",
        "[{}]",
        r#"[{"id":[]}]"#,
        r#"[{"id":"1","data_base64":"!"}]"#,
        r#"[{"id":"1","outboxheaders":"1"}]"#,
    ] {
        assert!(parse(body).unwrap_err().contains("malformed"), "{body}");
    }
}
