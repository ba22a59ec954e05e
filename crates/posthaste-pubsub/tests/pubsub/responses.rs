//! The failure classes of responses.

use posthaste::FailureClass::{Failed, Rejected, Throttled, Unavailable};
use posthaste::{FailureScope, Publisher};
use posthaste_pubsub::{PubSubOptions, PubSubPublisher};
use posthaste_testkit::broker::{HttpStub, LONG_TIMEOUT, assert_fails};
use posthaste_testkit::{record, reserve_port};
use serde_json::json;

use crate::publisher;

async fn answering(status: u16, body: String) -> (HttpStub, PubSubPublisher) {
    let stub = HttpStub::start(move |_| (status, body.clone())).await;
    let publisher = publisher("p/a%25b+c", stub.address, LONG_TIMEOUT);
    (stub, publisher)
}

#[tokio::test]
async fn errors_are_classified_without_a_retry_or_their_text() {
    for (status, name, text, class) in [
        (401, "UNAUTHENTICATED", "", Unavailable),
        (403, "PERMISSION_DENIED", "", Unavailable),
        (503, "UNAVAILABLE", "", Unavailable),
        (400, "FAILED_PRECONDITION", "The KMS key is disabled", Unavailable),
        (400, "INVALID_ARGUMENT", "Invalid resource name given", Unavailable),
        (429, "RESOURCE_EXHAUSTED", "", Throttled { retry_after: None }),
        (400, "INVALID_ARGUMENT", "Request payload size exceeds the limit", Rejected),
        (400, "INVALID_ARGUMENT", "Message failed schema validation", Failed),
        (400, "INVALID_ARGUMENT", "Invalid data in message: the value is too large", Failed),
        (400, "INVALID_ARGUMENT", "", Failed),
    ] {
        let body = json!({ "error": { "status": name, "message": format!("{text} s3cret") } });
        let (stub, publisher) = answering(status, body.to_string()).await;
        let error = assert_fails(&publisher, record("r"), class, &status.to_string()).await;
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
        assert!(class != Failed || error.scope() == Some(FailureScope::Unknown), "{error:?}");
        let [request] = &stub.requests()[..] else { panic!("retried") };
        assert!(request.starts_with("POST /v1/projects/p/topics/a%25b%2Bc:publish "), "{request}");
        assert!(!request.contains("authorization"), "{request}");
    }
}

#[tokio::test]
async fn a_response_from_another_kind_of_server_is_an_outage() {
    for (status, body) in
        [(200, ""), (200, r#"{"messageIds":[]}"#), (302, ""), (400, "<html>"), (403, "<html>")]
    {
        let (_stub, publisher) = answering(status, body.into()).await;
        assert_fails(&publisher, record("r"), Unavailable, "").await;
        assert!(publisher.probe().await.is_err(), "{status} {body}");
    }
}

#[tokio::test]
async fn a_check_passes_for_a_role_that_may_only_publish_but_not_for_a_disabled_api() {
    let denied =
        |reason| answering(403, json!({ "error": { "details": [{ "reason": reason }] } }).to_string());
    let (_stub, publisher) = denied("IAM_PERMISSION_DENIED").await;
    let findings = publisher.diagnose().await.unwrap();
    assert!(matches!(&findings[..], [only] if only.message.contains("cannot verify")), "{findings:?}");
    let (_stub, publisher) = denied("SERVICE_DISABLED").await;
    assert!(publisher.probe().await.unwrap_err().reason().contains("not enabled"));
}

#[tokio::test]
async fn a_keyed_record_waits_for_a_region_or_an_endpoint() {
    // Nothing listens at the proxy's address, so no request can leave this machine.
    let url = format!("pubsub://p/t?authenticate=false&proxy=http://127.0.0.1:{}", reserve_port());
    let publisher = PubSubPublisher::new(PubSubOptions::from_url(&url).unwrap());
    assert_fails(&publisher, record("r"), Unavailable, "needs `region` or `endpoint`").await;
}
