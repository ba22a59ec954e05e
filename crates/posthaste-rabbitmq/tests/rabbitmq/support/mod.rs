//! Shared helpers: the test broker, an exchange and queues for each test, and publishing.
#![allow(
    dead_code,
    unreachable_pub,
    missing_docs,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "each test uses only some of the helpers"
)]

use std::sync::Arc;
use std::time::Duration;

use lapin::message::BasicGetMessage;
use lapin::options::{
    BasicGetOptions, ExchangeDeclareOptions, ExchangeDeleteOptions, QueueBindOptions, QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use posthaste::{FailureClass, MessageId, PublishError, Publisher, Record};
use posthaste_rabbitmq::{RabbitOptions, RabbitPublisher};
pub use posthaste_test_support::shared::rabbitmq_url as url;
use posthaste_testkit::helpers::eventually;

/// The host and port in a URL.
pub fn address(url: &str) -> String {
    let address = url.rsplit('@').next().unwrap().trim_start_matches("amqp://");
    address.split('/').next().unwrap().to_owned()
}

/// The URL with another address.
pub fn with_address(url: &str, other: impl std::fmt::Display) -> String {
    url.replace(&address(url), &format!("{other}"))
}

/// A topic exchange for one test, with queues to inspect its output. Both are deleted when the connection closes.
pub struct Sandbox {
    pub url: String,
    pub exchange: String,
    pub channel: Channel,
    _connection: Connection,
}

impl Sandbox {
    pub async fn new() -> Self {
        Self::on(&url()).await
    }

    pub async fn on(url: &str) -> Self {
        let connection = Connection::connect(url, ConnectionProperties::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        let exchange = format!("posthaste_test_{}", MessageId::generate());
        let sandbox = Self { url: url.to_owned(), exchange, channel, _connection: connection };
        sandbox.declare().await;
        sandbox
    }

    pub async fn declare(&self) {
        let options = ExchangeDeclareOptions { auto_delete: true, ..ExchangeDeclareOptions::default() };
        let (name, kind) = (self.exchange.as_str().into(), ExchangeKind::Topic);
        self.channel.exchange_declare(name, kind, options, FieldTable::default()).await.unwrap();
    }

    pub async fn delete(&self) {
        let options = ExchangeDeleteOptions::default();
        self.channel.exchange_delete(self.exchange.as_str().into(), options).await.unwrap();
    }

    /// Declares an exclusive queue that is bound to this pattern.
    pub async fn queue(&self, pattern: &str, arguments: FieldTable) -> String {
        let options = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
        let queue = self.channel.queue_declare("".into(), options, arguments).await.unwrap();
        let name = queue.name().to_string();
        self.bind(&name, pattern).await;
        name
    }

    pub async fn bind(&self, queue: &str, pattern: &str) {
        let (queue, exchange, key) = (queue.into(), self.exchange.as_str().into(), pattern.into());
        let options = QueueBindOptions::default();
        self.channel.queue_bind(queue, exchange, key, options, FieldTable::default()).await.unwrap();
    }

    /// Consumes every message in a queue.
    pub async fn take(&self, queue: &str) -> Vec<BasicGetMessage> {
        let mut all = Vec::new();
        let options = BasicGetOptions { no_ack: true };
        while let Some(message) = self.channel.basic_get(queue.into(), options).await.unwrap() {
            all.push(message);
        }
        all
    }

    pub async fn payloads(&self, queue: &str) -> Vec<String> {
        let taken = self.take(queue).await;
        taken.iter().map(|message| String::from_utf8_lossy(&message.delivery.data).into_owned()).collect()
    }

    pub fn options(&self) -> RabbitOptions {
        options(&self.url).exchange(&self.exchange)
    }

    pub fn publisher(&self) -> RabbitPublisher {
        RabbitPublisher::start(self.options()).unwrap()
    }
}

/// Options with timeouts for tests.
pub fn options(url: &str) -> RabbitOptions {
    let long = Duration::from_secs(30);
    RabbitOptions::new(url)
        .reconnect_max(Duration::from_millis(300))
        .connect_timeout(long)
        .publish_timeout(long)
}

pub fn long_string(text: &str) -> AMQPValue {
    AMQPValue::LongString(text.into())
}

pub async fn publish(publisher: &RabbitPublisher, record: Record) -> Result<(), PublishError> {
    publisher.publish(Arc::new(record)).await
}

/// Publishes records concurrently, and returns the results in the same order.
pub async fn publish_all(
    publisher: &RabbitPublisher,
    records: impl IntoIterator<Item = Record>,
) -> Vec<Result<(), PublishError>> {
    let tasks: Vec<_> = records
        .into_iter()
        .map(|record| {
            let publisher = publisher.clone();
            tokio::spawn(async move { publish(&publisher, record).await })
        })
        .collect();
    let mut results = Vec::new();
    for task in tasks {
        results.push(task.await.unwrap());
    }
    results
}

/// Reduces a publish result to its failure class and reason.
pub fn outcome(result: &Result<(), PublishError>) -> Result<(), (FailureClass, String)> {
    match result {
        Ok(()) => Ok(()),
        Err(error) => Err((error.class(), error.reason().to_owned())),
    }
}

/// Whether the broker closed the connection because of a frame on a closed channel. When the broker closes a channel, lapin
/// acknowledges that ahead of the channel's queued publishes, and can still send one of them afterwards.
pub fn is_frame_after_close(result: &Result<(), PublishError>) -> bool {
    format!("{result:?}").contains("expected 'channel.open'")
}

pub fn unavailable(reason: &str) -> Result<(), (FailureClass, String)> {
    Err((FailureClass::Unavailable, reason.to_owned()))
}

pub fn failed(reason: &str) -> Result<(), (FailureClass, String)> {
    Err((FailureClass::Failed, reason.to_owned()))
}

/// Retries a publish until it succeeds, as a relay does while the destination is unavailable.
pub async fn until_published(publisher: &RabbitPublisher, record: Record) {
    publish_until(publisher, record, Result::is_ok).await;
}

/// Repeats a publish until its outcome matches.
pub async fn publish_until(
    publisher: &RabbitPublisher,
    record: Record,
    wanted: impl Fn(&Result<(), (FailureClass, String)>) -> bool,
) {
    eventually(|| async {
        let outcome = outcome(&publish(publisher, record.clone()).await);
        if wanted(&outcome) {
            return Ok(());
        }
        assert!(
            matches!(outcome, Ok(()) | Err((FailureClass::Unavailable, _))),
            "during recovery: {outcome:?}"
        );
        Err(outcome)
    })
    .await;
}
