//! Requests as the reference Python libraries read them.

use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste::{Key, Record};
use posthaste_http::{CloudEvents, HttpOptions};
use posthaste_testkit::record;
use serde_json::{Value, json};

use crate::receiver::{Receiver, Request};
use crate::{publish, with_headers};

fn read(request: &Request, secrets: &[String]) -> Value {
    let python = std::env::var("POSTHASTE_TEST_PYTHON").expect("./test sets POSTHASTE_TEST_PYTHON");
    let request = json!({ "headers": request.headers, "body": request.body.to_vec() }).to_string();
    let output = Command::new(python)
        .args(["-c", include_str!("reference.py"), &request])
        .args(secrets)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test]
async fn the_reference_verifier_accepts_both_secrets_of_a_rotation() {
    let receiver = Receiver::new();
    let secrets = [24, 64, 32].map(|length| format!("whsec_{}", STANDARD.encode(vec![0xfb; length])));
    let options = HttpOptions::new(receiver.url("/")).secret(&secrets[0]).secret(&secrets[1]);
    for message in [
        Record { idempotency_key: Some("order.7 é".into()), ..record("grüße\r\n") },
        Record { payload: Some(vec![0, 0xff].into()), ..record("") },
        Record { payload: None, ..record("") },
    ] {
        publish(options.clone(), message).await.unwrap();
        assert_eq!(
            read(&receiver.requests().pop().unwrap(), &secrets)["verified"],
            json!([true, true, false])
        );
    }
    let altered = Request { body: "altered".into(), ..receiver.requests().remove(0) };
    assert_eq!(altered.headers["webhook-id"], "order%2E7%20%C3%A9");
    assert_eq!(read(&altered, &secrets)["verified"], json!([false, false, false]));
}

#[tokio::test]
async fn the_cloudevents_sdk_reads_every_attribute() {
    let receiver = Receiver::new();
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let message = Record {
        aggregate: Key::new("order", "\"é\" 100%"),
        payload: Some(r#"{"total":7}"#.into()),
        content_type: Some(posthaste::JSON.into()),
        ..with_headers(&[("traceparent", trace), ("ce-tenant", "acme"), ("CE-ID", "replaced")])
    };
    let expected = json!({
        "specversion": "1.0", "id": message.message_id(), "source": "/shop", "type": "thing.happened",
        "time": "2026-01-01 00:00:00+00:00", "subject": "\"é\" 100%", "partitionkey": "order/\"é\" 100%",
        "traceparent": trace, "tenant": "acme", "datacontenttype": "application/json", "data": { "total": 7 },
    });
    let options = HttpOptions::new(receiver.url("/")).cloud_events(CloudEvents::new("/shop").unwrap());
    publish(options, message).await.unwrap();
    assert_eq!(read(&receiver.requests()[0], &[])["event"], expected);
}
