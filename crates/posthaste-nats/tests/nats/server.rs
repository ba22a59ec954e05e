//! A NATS server for one test.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::{self, stream};
use async_nats::{Client, ConnectOptions};
use posthaste::{FailureClass, Publisher, Record, async_trait};
use posthaste_nats::{NatsOptions, NatsPublisher};
use posthaste_testkit::broker::{Broker, LONG_TIMEOUT, ServerProcess, arrival};
use posthaste_testkit::{Arrival, reserve_port};

pub(crate) struct Server {
    pub(crate) process: ServerProcess,
    port: u16,
}

impl Server {
    /// Starts a server without streams.
    pub(crate) async fn with(config: &str) -> Self {
        let port = reserve_port();
        let command = format!("nats-server --addr 127.0.0.1 --port {port} --config nats.conf");
        let server = Self { process: ServerProcess::new(&command, "Server is ready"), port };
        server.configure(config).await;
        server
    }

    /// Restarts the server with this configuration. Its streams are kept.
    pub(crate) async fn configure(&self, config: &str) {
        self.file(
            "nats.conf",
            &format!("jetstream {{ store_dir: data }}\nwrite_deadline: \"100s\"\n{config}\n"),
        );
        self.process.start().await;
    }

    /// Writes a file and returns its path.
    pub(crate) fn file(&self, name: &str, content: &str) -> String {
        let path = self.process.directory().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    pub(crate) fn url(&self, query: &str) -> String {
        format!("nats://{}?{query}", self.address())
    }

    pub(crate) async fn client(&self) -> Client {
        let options =
            ConnectOptions::new().connection_timeout(LONG_TIMEOUT).request_timeout(Some(LONG_TIMEOUT));
        options.connect(self.address()).await.unwrap()
    }

    pub(crate) async fn jetstream(&self) -> jetstream::Context {
        let mut context = jetstream::new(self.client().await);
        context.set_timeout(LONG_TIMEOUT);
        context
    }

    /// Creates a stream for the subject `name` and those below it.
    pub(crate) async fn create_stream(&self, name: &str, config: stream::Config) -> stream::Stream {
        let config =
            stream::Config { name: name.into(), subjects: vec![name.into(), format!("{name}.>")], ..config };
        self.jetstream().await.create_stream(config).await.unwrap()
    }
}

pub(crate) fn publisher(url: &str) -> NatsPublisher {
    NatsPublisher::new(NatsOptions::from_url(url).unwrap().publish_timeout(LONG_TIMEOUT))
}

/// Asserts that a publish fails without counting an attempt, even if attempts are limited. Returns the reason.
pub(crate) async fn assert_waits(publisher: &NatsPublisher, record: Record) -> String {
    let error = publisher.publish(record.into()).await.unwrap_err();
    let is_counted = matches!(error.class(), FailureClass::Failed | FailureClass::Rejected)
        && error.backpressure_delay().is_none();
    assert!(!is_counted, "{error:?}");
    error.reason().to_owned()
}

#[async_trait]
impl Broker for Server {
    async fn start() -> Self {
        let server = Self::with("").await;
        server.create_stream("events", stream::Config::default()).await;
        server
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn publisher_through(&self, proxy: SocketAddr, timeout: Duration) -> Arc<dyn Publisher> {
        let options =
            NatsOptions::from_url(&format!("nats://{proxy}?subject=events.of-{{aggregate_type}}")).unwrap();
        Arc::new(NatsPublisher::new(options.publish_timeout(timeout)))
    }

    async fn with_broken_target(&self) -> Option<Arc<dyn Publisher>> {
        let full = stream::Config {
            max_messages: 1,
            discard: stream::DiscardPolicy::New,
            ..stream::Config::default()
        };
        self.create_stream("broken", full).await;
        self.client().await.request("broken", "fills it".into()).await.unwrap();
        self.create_stream("thing", stream::Config::default()).await;
        Some(Arc::new(publisher(&self.url("subject={event_type}"))))
    }

    async fn arrived(&self) -> Vec<Arrival> {
        let stream = self.jetstream().await.get_stream("events").await.unwrap();
        let mut arrived = Vec::new();
        for sequence in 1..=stream.cached_info().state.last_sequence {
            let message = stream.get_raw_message(sequence).await.unwrap();
            let mut headers: BTreeMap<_, _> = message
                .headers
                .iter()
                .map(|(name, values)| (name.to_string(), values[0].to_string()))
                .collect();
            headers.remove("Nats-Msg-Id").unwrap();
            let is_tombstone = message.payload.is_empty() && headers.contains_key("x-outbox-tombstone");
            arrived.push(arrival(headers, (!is_tombstone).then_some(message.payload)));
        }
        arrived
    }
}
