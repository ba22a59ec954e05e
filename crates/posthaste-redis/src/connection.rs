//! One pipelined connection.
//!
//! The client's `ConnectionManager` is not used, because `WAIT` covers only the writes of its own connection: after
//! a transparent reconnect it would confirm nothing.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use posthaste::PublishError;
use posthaste_connect::addresses::{AddressOrder, ConnectError, Limit};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo, RedisError, RedisResult, Value,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::RedisOptions;
use crate::options::DEFAULT_PORT;
use crate::replicas::KnownReplicas;
use crate::replication::{Outcome, Replication, Start};
use crate::survey::{Survey, count_replicas, is_wait_on_replica};

const MAX_AGE_AFTER_REFUSAL: Duration = Duration::from_secs(30);
/// A proxy may refuse `INFO` or `WAIT` by closing the connection. A single closed connection can also be a network fault.
const SURVEY_TRIES: usize = 2;

/// The address of a connection, and the order in which it has a place.
struct Node {
    address: SocketAddr,
    order: AddressOrder,
}

pub(crate) struct Connection {
    client: MultiplexedConnection,
    driver: JoinHandle<()>,
    node: Node,
    opened: Instant,
    is_discarded: AtomicBool,
    /// Whether `MULTI` and `EXEC` worked when the connection was opened.
    pub(crate) has_transactions: bool,
    pub(crate) replication: Replication,
    /// `None` if `wait` is set, or if asking about replicas closes the connection.
    survey: Option<Survey>,
}

impl Connection {
    pub(crate) async fn open(
        options: &RedisOptions,
        order: &AddressOrder,
        known: &KnownReplicas,
    ) -> Result<Self, String> {
        let tries = if options.replicas.is_none() { SURVEY_TRIES } else { 0 };
        for _ in 0..tries {
            let mut connection = Self::connect_and_try_transaction(options, order).await?;
            match count_replicas(&mut connection.client, known).await {
                Ok(count) => {
                    connection.survey = Some(Survey::start(connection.client.clone(), known.clone(), count));
                    return Ok(connection);
                }
                Err(error) if error.code().is_some() => {
                    return Err(format!("Redis is unavailable: {}", describe(&error)));
                }
                Err(_) => {}
            }
        }
        Self::connect_and_try_transaction(options, order).await
    }

    async fn connect_and_try_transaction(
        options: &RedisOptions,
        order: &AddressOrder,
    ) -> Result<Self, String> {
        let mut connection = Self::connect(options, order).await?;
        if options.batch_size == 1 {
            return Ok(connection);
        }
        // The trial transaction is empty, because its commands would run one by one if MULTI were refused. HELLO
        // excludes Redis 5, which refuses MULTI while it is busy or loading.
        let mut trial = Pipeline::new();
        trial.cmd("HELLO").arg(2).cmd("MULTI").cmd("EXEC");
        let replies = timeout(options.publish_timeout / 4, connection.send(&trial)).await;
        match replies.ok().and_then(Result::ok).as_deref() {
            Some([hello, Value::Okay, Value::Array(_)]) => {
                connection.has_transactions = !matches!(hello, Value::ServerError(_));
            }
            Some([_, Value::ServerError(_), _]) => {}
            // The connection may still be in MULTI, or a proxy has closed it.
            _ => connection = Self::connect(options, order).await?,
        }
        Ok(connection)
    }

    async fn connect(options: &RedisOptions, order: &AddressOrder) -> Result<Self, String> {
        let hosts = [(options.host.name.as_str(), options.host.port.unwrap_or(DEFAULT_PORT))];
        let open = |_, address| async move {
            let socket = TcpStream::connect(address).await.map_err(ConnectError::Unreachable)?;
            let node = Node { address, order: order.clone() };
            Self::handshake(socket, node, options).await.map_err(ConnectError::Handshake)
        };

        order.connect(&hosts, Limit::Total(options.publish_timeout), open).await.map_err(|error| {
            let address = options.host.address(DEFAULT_PORT);
            let cause = match error {
                ConnectError::Unreachable(error) => error.to_string(),
                ConnectError::TimedOut => "timed out".to_owned(),
                ConnectError::Handshake(error) => describe(&error),
            };
            let is_wrong_name = cause.contains("not valid for name") || cause.contains("NotValidForName");
            let hint =
                if is_wrong_name { "; set server_name_indication to the certificate's name" } else { "" };
            format!("cannot connect to Redis at {address}: {cause}{hint}")
        })
    }

    async fn handshake(socket: TcpStream, node: Node, options: &RedisOptions) -> RedisResult<Self> {
        socket.set_nodelay(true)?;
        let Some(tls) = &options.tls else { return Self::log_in(socket, node, options).await };
        let socket = tls.connector().connect(tls.server_name(&options.host.name)?, socket).await?;
        Self::log_in(socket, node, options).await
    }

    async fn log_in(
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        node: Node,
        options: &RedisOptions,
    ) -> RedisResult<Self> {
        let mut info = RedisConnectionInfo::default().set_db(options.database.into()).set_skip_set_lib_name();
        if let Some(user) = &options.user {
            info = info.set_username(user);
        }
        if let Some(password) = &options.password {
            info = info.set_password(password.expose());
        }
        let config = AsyncConnectionConfig::new().set_response_timeout(None).set_pipeline_buffer_size(1024);
        let (client, driver) = MultiplexedConnection::new_with_config(&info, socket, config).await?;
        let connection = Self {
            client,
            driver: tokio::spawn(driver),
            node,
            opened: Instant::now(),
            is_discarded: AtomicBool::new(false),
            has_transactions: false,
            replication: Replication::default(),
            survey: None,
        };
        // Without a login, a command as long as XADD gets a protocol error instead of NOAUTH.
        connection.ping().await?;
        Ok(connection)
    }

    pub(crate) fn is_usable(&self) -> bool {
        !self.driver.is_finished() && !self.is_discarded.load(Ordering::Relaxed)
    }

    /// Makes later publishes use a new connection.
    pub(crate) fn discard(&self) {
        self.is_discarded.store(true, Ordering::Relaxed);
        // The next connection may lead to another primary, whose reports must not mix with these.
        if let Some(survey) = &self.survey {
            survey.stop();
        }
    }

    /// Discards the connection unless it is new. A server that answers but refuses writes may be a primary that has
    /// been replaced without knowing it.
    pub(crate) fn discard_if_old(&self) {
        if self.opened.elapsed() >= MAX_AGE_AFTER_REFUSAL {
            self.discard();
        }
    }

    /// Discards the connection, and makes the next one prefer another address.
    pub(crate) fn leave_node(&self) {
        self.node.order.avoid(self.node.address);
        self.discard();
    }

    /// Discards the connection after an error: after a failover, the host name may lead to another server.
    pub(crate) fn discard_after(&self, error: &RedisError) {
        match error.code() {
            // These are the answers of a replica to a write.
            Some("READONLY" | "MASTERDOWN" | "MOVED") => self.leave_node(),
            _ if is_wait_on_replica(error) => self.leave_node(),
            _ => self.discard(),
        }
    }

    /// Reports an outage, and discards the connection.
    pub(crate) fn unavailable(&self, error: &RedisError) -> PublishError {
        self.discard_after(error);
        PublishError::unavailable(format!("Redis is unavailable: {}", describe(error)))
    }

    /// As [`unavailable`](Self::unavailable), for a reply that Redis would not give.
    pub(crate) fn unexpected_reply(&self) -> PublishError {
        self.discard();
        PublishError::unavailable("the server's reply to XADD is not an entry id")
    }

    pub(crate) async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        command.query_async(&mut self.client.clone()).await
    }

    /// Returns the reply to each command, including those that are errors.
    pub(crate) async fn send(&self, pipeline: &Pipeline) -> RedisResult<Vec<Value>> {
        self.client.clone().send_packed_commands(pipeline, 0, pipeline.len()).await
    }

    async fn ping(&self) -> RedisResult<()> {
        match self.query(&redis::cmd("PING")).await {
            Err(error) if error.code() == Some("NOPERM") => Ok(()),
            result => result,
        }
    }

    /// A numeric server setting, if this user may read it.
    pub(crate) async fn setting(&self, name: &str) -> Option<usize> {
        let (_, value): (String, usize) = self.query(redis::cmd("CONFIG").arg("GET").arg(name)).await.ok()?;
        Some(value)
    }

    /// The number of replicas that must acknowledge an entry.
    fn required_replicas(&self, options: &RedisOptions) -> u16 {
        options.replicas.or_else(|| self.survey.as_ref().map(Survey::required)).unwrap_or(0)
    }

    /// Waits until the required replicas have every write that was answered before this call.
    pub(crate) async fn wait(&self, start: Start, options: &RedisOptions) -> Result<(), PublishError> {
        if self.required_replicas(options) == 0 {
            return Ok(());
        }

        let send = || async {
            let required = self.required_replicas(options);
            // Zero would block forever.
            let millis = options.wait_limit().as_millis().max(1).to_string();
            let reply = self.query(redis::cmd("WAIT").arg(required).arg(millis)).await;
            let acknowledged = reply.map_err(|error| self.unavailable(&error))?;
            Ok(Outcome { required, acknowledged })
        };
        self.replication.wait(start, send).await
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Whether an ACL forbids the key. Only the text distinguishes that from a forbidden command.
pub(crate) fn is_key_forbidden(error: &RedisError) -> bool {
    error.code() == Some("NOPERM") && error.detail().is_some_and(|text| text.contains("to access"))
}

/// The text of an error, without the arguments that Redis quotes for an unknown command: they may hold a password.
pub(crate) fn describe(error: &RedisError) -> String {
    let mut text = match (error.code(), error.detail()) {
        (Some("MOVED" | "ASK"), _) => {
            "another node has the stream, and Redis Cluster is not supported".into()
        }
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        _ => error.to_string(),
    };
    text.truncate(text.find(", with args").unwrap_or(text.len()));
    text
}
