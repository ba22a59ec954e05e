//! Which replies confirm a message.

use futures_util::StreamExt;
use posthaste::Publisher;
use posthaste_testkit::broker::Broker;
use posthaste_testkit::record;

use crate::server::{Server, assert_waits, publisher};

/// Makes an ordinary subscriber answer the next requests to `subject`.
async fn reply_with(server: &Server, subject: &'static str, replies: Vec<&'static str>) {
    let client = server.client().await;
    let mut requests = client.subscribe(subject).await.unwrap();
    client.request("$JS.API.INFO", "".into()).await.unwrap();
    tokio::spawn(async move {
        for reply in replies {
            client.publish(requests.next().await.unwrap().reply.unwrap(), reply.into()).await.unwrap();
        }
        std::future::pending::<()>().await;
    });
}

/// The replies are those of nats-server 2.10.26 for a full stream with three replicas.
#[tokio::test]
async fn sequence_zero_confirms_nothing() {
    let server = Server::start().await;
    let replies = vec![
        r#"{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"stream":"s","seq":0}"#,
        r#"{"stream":"s", "seq":0,"duplicate": true}"#,
        r#"{"stream":"s", "seq":0}"#,
        r#"{"stream":"s", "seq":2}"#,
    ];
    reply_with(&server, "full", replies).await;
    let (publisher, record) = (publisher(&server.url("subject=full")), record("r"));
    for text in ["maximum messages", "sequence 0", "sequence 0"] {
        let reason = assert_waits(&publisher, record.clone()).await;
        assert!(reason.contains(text), "{reason}");
    }
    publisher.publish(record.into()).await.unwrap();
}

#[tokio::test]
async fn the_reply_of_an_ordinary_subscriber_confirms_nothing() {
    let server = Server::start().await;
    let replies = vec!["", "+OK", "{}", r#"{"seq":1}"#, r#"{"stream":"","seq":1}"#, r#"{"stream":"s"}"#];
    reply_with(&server, "service", replies.clone()).await;
    let publisher = publisher(&server.url("subject=service"));
    for reply in replies {
        assert!(assert_waits(&publisher, record("r")).await.contains("no stream captures"), "{reply}");
    }
}
