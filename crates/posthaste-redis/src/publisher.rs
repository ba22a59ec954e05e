//! Appends entries and classifies the replies.

use std::fmt;
use std::sync::Arc;

use posthaste::{PublishError, Publisher, Record, async_trait};
use posthaste_connect::{LazyConnection, UnroutablePolicy};
use tokio::time::{Instant, timeout_at};

use crate::RedisOptions;
use crate::connection::{Connection, describe};
use crate::entry::Entry;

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
        let unroutable = UnroutablePolicy::new(&options.stream);
        Self(Arc::new(Shared { options, connection: LazyConnection::default(), unroutable }))
    }

    /// Checks the connection and the login with `PING`.
    ///
    /// # Errors
    /// Redis refuses them, or does not reply within the publish timeout.
    pub async fn connected(&self) -> Result<(), PublishError> {
        self.run(|connection| async move {
            connection.ping().await.map_err(|error| connection.unavailable(&error))
        })
        .await
    }

    /// Runs an operation within the publish timeout, and discards a connection that exceeds it.
    async fn run<F: Future<Output = Result<(), PublishError>>>(
        &self,
        operation: impl FnOnce(Arc<Connection>) -> F,
    ) -> Result<(), PublishError> {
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
        if entry.size() > MIN_SERVER_LIMIT {
            for setting in SERVER_LIMITS {
                entry.check_size(setting, connection.setting(setting).await.unwrap_or(usize::MAX))?;
            }
        }
        let options = &self.0.options;
        let wait_timeout = options.wait_timeout.unwrap_or(options.publish_timeout / 4);
        // Otherwise every retry would append another copy until the replicas are back.
        if connection.lacks_replicas() {
            connection.wait(options.replicas, wait_timeout).await?;
        }
        self.append(&connection, record, entry).await?;
        self.0.unroutable.published(record, &entry.stream);
        if options.replicas > 0 {
            connection.wait(options.replicas, wait_timeout).await?;
        }
        Ok(())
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
        let error = match connection.query::<Option<String>>(&entry.command).await {
            Ok(Some(_id)) => return Ok(()),
            Ok(None) => return Err(unroutable("it does not exist, and create_stream is false")),
            Err(error) => error,
        };
        let text = describe(&error);
        Err(match error.code() {
            Some("OOM" | "BUSY") => PublishError::throttled(None, format!("Redis refuses writes: {text}")),
            Some("WRONGTYPE") => unroutable(&text),
            // Only the text tells a forbidden key from a forbidden command.
            Some("NOPERM") if text.contains("to access") => unroutable(&text),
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
        let entry = Entry::new(&record, &self.0.options)?;
        entry.check_size("max_message_bytes", self.0.options.max_message_bytes)?;
        self.run(|connection| self.deliver(connection, &record, &entry)).await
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
