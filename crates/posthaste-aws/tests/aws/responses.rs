//! The failure classes of responses.

use posthaste::FailureClass::{Failed, Rejected, Throttled, Unavailable};
use posthaste::{FailureClass, FailureScope, Publisher};
use posthaste_aws::AwsPublisher;
use posthaste_testkit::broker::{HttpStub, LONG_TIMEOUT, assert_fails, with_header};
use posthaste_testkit::record;
use serde_json::json;

use crate::{publish_batch, publisher};

const THROTTLED: FailureClass = Throttled { retry_after: None };
const QUEUE: &str = "sqs://arn:aws:sqs:us-east-1:123456789012:q.fifo";
const TOPIC: &str = "sns://arn:aws:sns:us-east-1:123456789012:t.fifo";

async fn answering(url: &str, status: u16, body: String) -> (HttpStub, AwsPublisher) {
    let stub = HttpStub::start(move |_| (status, body.clone())).await;
    let publisher = publisher(url, stub.address, LONG_TIMEOUT);
    (stub, publisher)
}

async fn refusing(url: &str, status: u16, code: &str, text: &str) -> (HttpStub, AwsPublisher) {
    let body = if url == TOPIC {
        format!(
            "<ErrorResponse><Error><Code>{code}</Code><Message>{text} s3cret</Message></Error></ErrorResponse>"
        )
    } else {
        json!({ "__type": format!("com.amazonaws.sqs#{code}"), "message": format!("{text} s3cret") })
            .to_string()
    };
    answering(url, status, body).await
}

#[tokio::test]
async fn errors_are_classified_without_a_retry_or_their_text() {
    for (url, status, code, text, class) in [
        (QUEUE, 403, "ExpiredToken", "", Unavailable),
        (QUEUE, 400, "ExpiredTokenException", "", Unavailable),
        (QUEUE, 403, "AccessDenied", "", Unavailable),
        (QUEUE, 400, "QueueDoesNotExist", "", Unavailable),
        (QUEUE, 400, "KmsDisabled", "", Unavailable),
        (QUEUE, 400, "SomethingNew", "", Unavailable),
        (QUEUE, 500, "InternalError", "", Unavailable),
        (
            QUEUE,
            400,
            "MissingParameter",
            "The request must contain the parameter MessageGroupId.",
            Unavailable,
        ),
        (QUEUE, 400, "InvalidParameterValue", "The queue should have ContentBasedDeduplication", Unavailable),
        (QUEUE, 400, "RequestThrottled", "", THROTTLED),
        (QUEUE, 400, "KmsThrottled", "", THROTTLED),
        (QUEUE, 400, "InvalidMessageContents", "", Failed),
        (QUEUE, 400, "BatchRequestTooLong", "", Rejected),
        (QUEUE, 400, "InvalidParameterValue", "Message must be shorter than 1024 bytes.", Rejected),
        (QUEUE, 400, "InvalidParameterValue", "", Failed),
        (TOPIC, 403, "InvalidClientTokenId", "", Unavailable),
        (TOPIC, 403, "AuthorizationError", "", Unavailable),
        (TOPIC, 400, "InvalidParameter", "Invalid parameter: TopicArn", Unavailable),
        (TOPIC, 400, "KMSThrottling", "", THROTTLED),
        (TOPIC, 429, "Throttled", "", THROTTLED),
        (TOPIC, 400, "InvalidParameter", "Invalid parameter: Message too long", Rejected),
    ] {
        let (stub, publisher) = refusing(url, status, code, text).await;
        let error = assert_fails(&publisher, record("r"), class, code).await;
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
        assert!(class != Failed || error.scope() == Some(FailureScope::Unknown), "{error:?}");
        assert_eq!(stub.requests().len(), 1, "{code}");
    }
}

#[tokio::test]
async fn a_response_from_another_kind_of_server_is_an_outage() {
    for url in [QUEUE, TOPIC] {
        for (status, body) in [(200, ""), (200, "{}"), (200, "<html>"), (400, "<html>"), (502, "")] {
            let (_stub, publisher) = answering(url, status, body.into()).await;
            assert_fails(&publisher, record("r"), Unavailable, "").await;
            assert!(publisher.probe().await.is_err(), "{url} {status} {body}");
        }
    }
}

#[tokio::test]
async fn each_entry_has_its_own_result() {
    let failed =
        [("4", "InvalidMessageContents", true), ("1", "InternalError", false), ("2", "Throttling", true)];
    let sqs = json!({
        "Successful": [{ "Id": "3" }, { "Id": "0" }],
        "Failed": failed.map(|(id, code, fault)| json!({ "Id": id, "Code": code, "SenderFault": fault })),
    });
    let members = failed.map(|(id, code, fault)| {
        format!("<member><Id>{id}</Id><Code>{code}</Code><SenderFault>{fault}</SenderFault></member>")
    });
    let sns = format!(
        "<PublishBatchResponse><PublishBatchResult><Failed>{}</Failed><Successful><member><Id>3</Id></member>\
         <member><Id>0</Id></member></Successful></PublishBatchResult></PublishBatchResponse>",
        members.concat()
    );
    for (url, body) in [(QUEUE, sqs.to_string()), (TOPIC, sns)] {
        let (_stub, publisher) = answering(url, 200, body).await;
        let results = publish_batch(&publisher, &["0", "1", "2", "3", "4", "unanswered"].map(record)).await;
        assert_eq!(
            results,
            [Ok(()), Err(Unavailable), Err(THROTTLED), Ok(()), Err(Failed), Err(Unavailable)]
        );
    }
}

#[tokio::test]
async fn a_denial_of_sns_may_concern_a_single_message() {
    let entry = "<PublishBatchResponse><PublishBatchResult><Failed><member><Id>0</Id><Code>AuthorizationError</Code>\
                 <SenderFault>true</SenderFault></member></Failed></PublishBatchResult></PublishBatchResponse>";
    for (_stub, publisher) in
        [answering(TOPIC, 200, entry.into()).await, refusing(TOPIC, 403, "AuthorizationError", "").await]
    {
        let error = assert_fails(&publisher, record("r"), Unavailable, "access is denied").await;
        assert_eq!(
            (error.scope(), error.cause()),
            (Some(FailureScope::Unknown), posthaste::FailureCause::Denied)
        );
    }
}

#[tokio::test]
async fn a_check_passes_for_a_role_that_may_only_send_but_not_with_expired_credentials() {
    for (url, code) in
        [(QUEUE, "AccessDenied"), ("sqs://q.fifo", "AccessDeniedException"), (TOPIC, "AuthorizationError")]
    {
        let (_stub, publisher) = refusing(url, 403, code, "").await;
        let findings = publisher.diagnose().await.unwrap();
        assert!(matches!(&findings[..], [only] if only.message.contains("cannot verify")), "{findings:?}");
        let (_stub, publisher) = refusing(url, 403, "ExpiredToken", "").await;
        assert!(publisher.probe().await.unwrap_err().reason().contains("expired"));
    }
}

#[tokio::test]
async fn a_standard_queue_or_topic_gets_a_message_group_only_on_request() {
    let long = "t".repeat(129);
    let records =
        [with_header("tenant", "acme"), record("r"), with_header("tenant", ""), with_header("tenant", &long)];
    for (url, first, hashed) in [
        (QUEUE, r#""MessageGroupId":"acme""#, r#""MessageGroupId":"sha256:"#),
        (TOPIC, "member.1.MessageGroupId=acme", "member.4.MessageGroupId=sha256"),
    ] {
        for (query, groups) in [("", 0), ("?message_group={header.tenant}", 2)] {
            let (stub, publisher) = answering(&(url.replace(".fifo", "") + query), 500, String::new()).await;
            let _outage = publisher.publish_batch(&records.clone().map(Into::into)).await;
            let request = stub.requests().remove(0);
            assert_eq!(request.matches("MessageGroupId").count(), groups, "{request}");
            assert_eq!([request.contains(first), request.contains(hashed)], [groups > 0; 2], "{request}");
            assert!(!request.contains("Deduplication"), "{request}");
        }
    }
}
