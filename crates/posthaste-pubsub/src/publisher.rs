//! Publishes a run of one key in one request.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{BatchOutcome, Batching, Finding, PublishError, Publisher, Record, async_trait};
use posthaste_connect::cloud::Session;
use posthaste_connect::{LazyConnection, Proxy, ProxyServer};
use tokio::time::timeout;

use crate::client::Client;
use crate::message;
use crate::options::{GLOBAL_ENDPOINT, PubSubOptions};

const CHECK: &str = "destination";
/// The size of a request without its messages.
const ENVELOPE_BYTES: usize = r#"{"messages":[]}"#.len();

/// Publishes records to a Pub/Sub topic, with their key as the ordering key. A record is published once the response
/// has its message id. Clones share their credentials and connections.
///
/// # Cancel safety
/// A dropped publish may still be delivered. Pub/Sub does not drop a repeat.
#[derive(Clone)]
#[non_exhaustive]
pub struct PubSubPublisher(Arc<Shared>);

struct Shared {
    options: PubSubOptions,
    proxy: Option<ProxyServer>,
    session: LazyConnection<Session<Client>>,
}

impl PubSubPublisher {
    /// Creates a publisher, which loads credentials and connects on first use.
    pub fn new(options: PubSubOptions) -> Self {
        let proxy = Proxy::or_default(options.proxy.as_ref()).server_for(&options.endpoint).cloned();
        Self(Arc::new(Shared { options, proxy, session: LazyConnection::default() }))
    }

    /// As [`Publisher::probe`], and also returns risks and what could not be verified.
    #[doc(hidden)]
    pub async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        let PubSubOptions { topic, endpoint, .. } = &self.0.options;
        let check = self.run(|session| async move {
            match session.client.get_topic().await? {
                response if response.status == 200 && response.body["name"].is_string() => Ok(true),
                response if response.is_denied() => Ok(false),
                response => Err(PublishError::unavailable(response.failure(topic).reason().to_owned())),
            }
        });
        let mut findings = Vec::new();
        if !check.await? {
            let message = format!("the credentials are valid, but cannot verify that {topic} exists");
            findings.push(Finding::info(
                CHECK,
                message,
                "grant `pubsub.topics.get`; publishing does not need it",
            ));
        }
        if endpoint == GLOBAL_ENDPOINT {
            let message =
                "the global endpoint keeps the order of a key only if all relays reach the same region";
            findings.push(Finding::info(CHECK, message, "set the same `region` for all relays"));
        }
        Ok(findings)
    }

    /// Runs a request within the publish timeout.
    async fn run<T, F: Future<Output = Result<T, PublishError>>>(
        &self,
        request: impl FnOnce(Arc<Session<Client>>) -> F,
    ) -> Result<T, PublishError> {
        let Shared { options, proxy, session } = &*self.0;
        let session = session
            .get(Session::is_usable, || async { Client::new(options, proxy.clone()).map(Session::new) })
            .await?;
        let result = timeout(options.publish_timeout, request(session.clone())).await;
        result.unwrap_or_else(|_| Err(self.timeout_error())).inspect_err(|error| session.observe(error))
    }

    /// Encodes the first records that fit in one request. Also returns the error of the next one, if it can never be sent.
    fn fill_batch(&self, records: &[Arc<Record>]) -> (Vec<String>, Option<PublishError>) {
        let options = &self.0.options;
        let (mut messages, mut size, limit) = (Vec::new(), ENVELOPE_BYTES, options.max_message_bytes);
        let run = records.iter().take(options.batching.max_records);
        for record in run.take_while(|record| record.key() == records[0].key()) {
            let message = match options.overrides.apply(record.clone()).and_then(|it| message::encode(&it)) {
                Ok(message) => message,
                Err(error) => return (messages, Some(error)),
            };
            size += message.len() + usize::from(!messages.is_empty());
            if size > limit {
                let reason =
                    format!("message too large: {size} bytes as a request, but max_message_bytes is {limit}");
                let error = messages.is_empty().then(|| PublishError::rejected(reason));
                return (messages, error);
            }
            messages.push(message);
        }
        (messages, None)
    }
}

#[async_trait]
impl Publisher for PubSubPublisher {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        self.publish_batch(&[record]).await.into_first()
    }

    fn batching(&self) -> Option<Batching> {
        Some(self.0.options.batching).filter(|batching| batching.max_records > 1)
    }

    async fn publish_batch(&self, records: &[Arc<Record>]) -> BatchOutcome {
        let (messages, rejection) = self.fill_batch(records);
        let count = messages.len();
        if count > 0 {
            let body = format!(r#"{{"messages":[{}]}}"#, messages.join(","));
            let publish = self.run(|session| async move {
                let response = session.client.publish(body).await?;
                let ids = response.body["messageIds"].as_array().map_or(0, Vec::len);
                if response.status == 200 && ids == count {
                    Ok(())
                } else {
                    Err(response.failure(&self.0.options.topic))
                }
            });
            if let Err(error) = publish.await {
                return BatchOutcome::Failed(error);
            }
        }
        BatchOutcome::prefix(count, rejection)
    }

    fn timeout_error(&self) -> PublishError {
        let token = if self.0.options.authenticate { " or for a Google access token" } else { "" };
        let service =
            self.0.proxy.as_ref().map_or_else(|| "Pub/Sub".to_owned(), |proxy| proxy.annotate("Pub/Sub"));
        PublishError::unavailable(format!("timed out waiting for {service}{token}"))
    }

    fn latency_limit(&self) -> Option<Duration> {
        Some(self.0.options.publish_timeout)
    }

    async fn probe(&self) -> Result<(), PublishError> {
        self.diagnose().await.map(drop)
    }
}

impl fmt::Debug for PubSubPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PubSubPublisher").field(&self.0.options.topic).finish()
    }
}
