//! Publishes messages and classifies JetStream's replies.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Request;
use async_nats::jetstream::publish::PublishAck;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::{self, ErrorCode};
use posthaste::{PublishError, Publisher, Record, async_trait};
use posthaste_connect::{LazyConnection, UnroutablePolicy};
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, NoReply};
use crate::{NatsOptions, message};

const BACKPRESSURE_DELAY: Duration = Duration::from_secs(1);
/// How long to wait for an acknowledgement before checking that a stream exists.
const LOOKUP_DELAY: Duration = Duration::from_secs(1);

/// Publishes records to NATS JetStream. A record is published once a stream has acknowledged it, or has recognized its
/// `Nats-Msg-Id` as a duplicate. Clones share one connection.
///
/// # Cancel safety
/// A dropped publish may still be stored. It does not affect others.
#[derive(Clone)]
pub struct NatsPublisher(Arc<Shared>);

struct Shared {
    options: NatsOptions,
    connection: LazyConnection<Connection>,
    unroutable: UnroutablePolicy,
}

impl NatsPublisher {
    /// Creates a publisher, which connects on first use. It does not create streams.
    pub fn new(options: NatsOptions) -> Self {
        let unroutable = UnroutablePolicy::new(&options.subject);
        Self(Arc::new(Shared { options, connection: LazyConnection::default(), unroutable }))
    }

    /// Checks the connection and the login. If the user may list streams, it also checks that JetStream is running
    /// and that a subject without placeholders has a stream.
    ///
    /// # Errors
    /// A check fails, or takes longer than the publish timeout.
    pub async fn connected(&self) -> Result<(), PublishError> {
        let template = &self.0.options.subject;
        let check = async {
            match (self.connection().await?.has_stream(&template.sample()).await, template.as_literal()) {
                (Ok(false), Some(subject)) => Err(PublishError::unavailable(no_stream(subject))),
                (Err(NoReply::Other(error)), _) => Err(error),
                _ => Ok(()),
            }
        };
        timeout(self.0.options.publish_timeout, check).await.map_err(|_| self.timeout_error())?
    }

    async fn connection(&self) -> Result<Arc<Connection>, PublishError> {
        self.0.connection.get(Connection::is_usable, || Connection::open(&self.0.options)).await
    }

    async fn deliver(&self, record: &Record) -> Result<(), PublishError> {
        let subject = message::subject(record, &self.0.options)?;
        let headers = message::headers(record, &self.0.options)?;
        let request = Request::new().headers(headers).payload(record.payload.clone().unwrap_or_default());
        let connection = self.connection().await?;
        let unroutable = |reason| self.0.unroutable.error(record, &subject, reason);
        let has_stream = || Box::pin(connection.has_stream(&subject));
        let reply = tokio::select! {
            biased;
            reply = connection.request::<PublishAck>(&subject, request) => reply,
            // An ordinary subscriber keeps the server from reporting that the subject has no responders.
            Ok(false) = async { sleep(LOOKUP_DELAY).await; has_stream().await } => Err(NoReply::NoStream),
        };
        Err(match reply {
            Ok(Response::Ok(_)) => {
                self.0.unroutable.published(record, &subject);
                return Ok(());
            }
            Ok(Response::Err { error }) if error.error_code() == ErrorCode::STREAM_SEALED => {
                unroutable(format!("the stream of subject {subject:?} is sealed"))
            }
            Ok(Response::Err { error }) => classify(&error),
            // A stream also stops responding during a shutdown or a leader election.
            Err(NoReply::NoStream) => match has_stream().await {
                Ok(true) => {
                    PublishError::unavailable(format!("the stream of subject {subject:?} is not responding"))
                }
                Err(NoReply::Other(error)) => error,
                Ok(false) | Err(_) => unroutable(no_stream(&subject)),
            },
            Err(NoReply::Forbidden) => unroutable(format!("no permission to publish to subject {subject:?}")),
            Err(NoReply::Other(error)) => error,
        })
    }
}

#[async_trait]
impl Publisher for NatsPublisher {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        timeout(self.0.options.publish_timeout, self.deliver(&record))
            .await
            .map_err(|_| self.timeout_error())?
    }

    fn timeout_error(&self) -> PublishError {
        PublishError::unavailable("timed out waiting for NATS")
    }
}

impl fmt::Debug for NatsPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NatsPublisher").field(&self.0.options).finish()
    }
}

fn no_stream(subject: &str) -> String {
    format!("no stream captures subject {subject:?}")
}

fn classify(error: &jetstream::Error) -> PublishError {
    let reason = format!("JetStream refused the message: {error}");
    match error.error_code() {
        ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM | ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM => {
            PublishError::rejected(format!("message too large: {error}"))
        }
        // All storage errors share one code.
        ErrorCode::STREAM_STORE_FAILED if reason.contains(" large") => PublishError::rejected(reason),
        ErrorCode::STREAM_STORE_FAILED if reason.contains("per subject") => {
            PublishError::backpressure(BACKPRESSURE_DELAY, reason)
        }
        ErrorCode::STREAM_DUPLICATE_MESSAGE_CONFLICT => {
            PublishError::backpressure(BACKPRESSURE_DELAY, reason)
        }
        ErrorCode::STREAM_STORE_FAILED
        | ErrorCode::STREAM_TOO_MANY_REQUESTS
        | ErrorCode::ACCOUNT_RESOURCES_EXCEEDED
        | ErrorCode::INSUFFICIENT_RESOURCES
        | ErrorCode::MEMORY_RESOURCES_EXCEEDED
        | ErrorCode::STORAGE_RESOURCES_EXCEEDED => PublishError::throttled(None, reason),
        _ if error.code() == 400 => PublishError::failed(reason),
        _ => PublishError::unavailable(reason),
    }
}
