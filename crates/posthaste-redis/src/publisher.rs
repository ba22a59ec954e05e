//! Appends entries and classifies the replies.

use std::fmt;
use std::sync::Arc;

use posthaste::{FailureScope, Finding, PublishError, Publisher, Record, async_trait};
use posthaste_connect::{LazyConnection, UnroutablePolicy};
use redis::Value;
use tokio::time::{Instant, timeout_at};

use crate::connection::{Connection, describe, is_key_forbidden};
use crate::entry::{Entry, is_entry_id};
use crate::{RedisOptions, check};

/// Redis closes the connection when a command exceeds one of these, which would look like an outage.
const SERVER_LIMITS: [&str; 2] = ["proto-max-bulk-len", "client-query-buffer-limit"];
/// The lowest value that those limits can have.
const MIN_SERVER_LIMIT: usize = 1024 * 1024;

/// Appends records to Redis streams. A record is published once Redis has replied to `XADD`, and to `WAIT` if
/// configured. Clones share one pipelined connection.
///
/// # Cancel safety
/// A dropped publish may still be appended. It does not affect others.
#[derive(Clone)]
pub struct RedisPublisher(Arc<Shared>);

struct Shared {
    options: RedisOptions,
    connection: LazyConnection<Connection>,
    unroutable: UnroutablePolicy,
}

impl RedisPublisher {
    /// Creates a publisher, which connects on first use.
    pub fn new(options: RedisOptions) -> Self {
        if let Some(warning) = options.wait_timeout_warning() {
            tracing::warn!("Redis: {}; {}", warning.message, warning.fix.unwrap_or_default());
        }
        let unroutable = UnroutablePolicy::new(&options.stream);
        Self(Arc::new(Shared { options, connection: LazyConnection::default(), unroutable }))
    }

    /// Checks the connection, the login, and that the server would accept an entry. Writes nothing.
    ///
    /// # Errors
    /// Every publish would fail, for example because the server is a replica, the key is not a stream or an ACL forbids
    /// `XADD`. Or Redis does not reply within the publish timeout.
    pub async fn connected(&self) -> Result<(), PublishError> {
        self.diagnose().await.map(drop)
    }

    /// As [`connected`](Self::connected), and also returns risks and what could not be verified.
    #[doc(hidden)]
    pub async fn diagnose(&self) -> Result<Vec<Finding>, PublishError> {
        self.run(|connection| async move { check::run(&connection, &self.0.options).await }).await
    }

    /// Runs an operation within the publish timeout, and discards a connection that exceeds it.
    async fn run<T, F: Future<Output = Result<T, PublishError>>>(
        &self,
        operation: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<T, PublishError> {
        let deadline = Instant::now() + self.0.options.publish_timeout;
        let connect = self.0.connection.get(Connection::is_usable, || Connection::open(&self.0.options));
        let connection = timeout_at(deadline, connect).await.map_err(|_| self.timeout_error())??;
        timeout_at(deadline, operation(connection.clone())).await.unwrap_or_else(|_| {
            connection.discard();
            Err(self.timeout_error())
        })
    }

    async fn deliver(
        &self,
        connection: Arc<Connection>,
        record: &Record,
        entry: &Entry,
    ) -> Result<(), PublishError> {
        let (options, start) = (&self.0.options, connection.replication.start());
        if entry.size() > MIN_SERVER_LIMIT {
            for setting in SERVER_LIMITS {
                entry.check_size(setting, connection.setting(setting).await.unwrap_or(usize::MAX))?;
            }
        }
        // Otherwise every retry would append another copy for as long as WAIT times out or is refused.
        if !connection.replication.is_working() {
            connection.wait(start, options).await.inspect_err(|_| connection.discard_if_old())?;
        }
        self.append(&connection, record, entry).await?;
        connection.wait(start, options).await
    }

    async fn append(
        &self,
        connection: &Connection,
        record: &Record,
        entry: &Entry,
    ) -> Result<(), PublishError> {
        let stream = &entry.stream;
        let unroutable =
            |cause: &str| self.0.unroutable.error(record, stream, format!("stream {stream:?}: {cause}"));
        let error = match connection.query(&entry.command).await {
            Ok(reply) if is_entry_id(&reply) => return Ok(()),
            Ok(Value::Nil) if !self.0.options.create_stream => {
                return Err(unroutable("it does not exist, and create_stream is false"));
            }
            Ok(_) => return Err(connection.unexpected_reply()),
            Err(error) => error,
        };
        let text = describe(&error);
        Err(match error.code() {
            Some("OOM" | "BUSY") => {
                connection.discard_if_old();
                PublishError::throttled(None, format!("Redis refuses writes: {text}"))
            }
            // Other streams may be in the slots of this node.
            Some("MOVED" | "ASK" | "CLUSTERDOWN") => {
                connection.unavailable(&error).with_scope(FailureScope::Target)
            }
            Some("WRONGTYPE") => unroutable(&text),
            _ if is_key_forbidden(&error) => unroutable(&text),
            Some("ERR") if text.contains("last possible ID") => unroutable(&text),
            Some("ERR") if text.contains("invalid bulk length") || text.contains("too large") => {
                connection.discard();
                PublishError::rejected(format!("message too large: {text}"))
            }
            _ => connection.unavailable(&error),
        })
    }
}

#[async_trait]
impl Publisher for RedisPublisher {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let record = self.0.options.default_content_type.apply(record);
        let entry = Entry::new(&record, &self.0.options)?;
        entry.check_size("max_message_bytes", self.0.options.max_message_bytes)?;
        self.run(|connection| self.deliver(connection, &record, &entry)).await
    }

    fn target(&self, record: &Record) -> Option<String> {
        self.0.options.stream.target(record)
    }

    async fn probe(&self) -> Result<(), PublishError> {
        self.connected().await
    }

    fn timeout_error(&self) -> PublishError {
        PublishError::unavailable("timed out waiting for Redis")
    }
}

impl fmt::Debug for RedisPublisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RedisPublisher").field(&self.0.options).finish()
    }
}
