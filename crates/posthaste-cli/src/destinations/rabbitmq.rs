//! RabbitMQ.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use lapin::options::{BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection};
use posthaste::{Error, Finding, PublishError, Publisher, Record, async_trait};
use posthaste_connect::{invalid, metadata};
use posthaste_rabbitmq::{RabbitOptions, RabbitPublisher};

use super::kind::{BenchmarkClients, Client, Config, Kind, Spec, check_and_close};
use super::setting::{Setting, Type};
use crate::durations;
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "RabbitMQ",
    schemes: &["amqp", "amqps"],
    example: "amqp://host/vhost?exchange=events",
    settings: &[SETTINGS],
    configure,
};

const SETTINGS: &[Setting] = &[
    ("exchange", Type::Text),
    ("routing_key", Type::Text),
    ("mandatory", Type::Bool),
    ("unroutable_grace", Type::Delay),
    ("persistent", Type::Bool),
    ("channels", Type::Integer),
    ("heartbeat", Type::Duration),
    ("connect_timeout", Type::Duration),
    ("ca_file", Type::Text),
];

/// A benchmark's queue has no consumer, so it drops old messages.
const BENCHMARK_QUEUE_LENGTH: i32 = 1_000;

fn configure(spec: Spec<'_>) -> Result<Box<dyn Config>, Error> {
    let Spec { url, mut settings, publish_timeout } = spec;
    let mut options = RabbitOptions::from_url(url)?.publish_timeout(publish_timeout);
    // An empty exchange or routing key is a valid value.
    for (key, option) in [("exchange", &mut options.exchange), ("routing_key", &mut options.routing_key)] {
        if let Some(value) = settings.get(key) {
            value.clone_into(option);
        }
    }
    if let Some(grace) = settings.get("unroutable_grace") {
        options.unroutable_grace = durations::parse_wait(grace).map_err(invalid)?;
    }
    if let Some(content_type) = settings.get("default_content_type") {
        options = options.default_content_type(content_type)?;
    }
    if let Some(template) = settings.get("message_id") {
        options = options.message_id(template)?;
    }
    options.mandatory = settings.take_bool("mandatory")?.unwrap_or(options.mandatory);
    options.persistent = settings.take_bool("persistent")?.unwrap_or(options.persistent);
    options.channels = settings.take_integer("channels")?.unwrap_or(options.channels);
    options.heartbeat = settings.take_duration("heartbeat")?.unwrap_or(options.heartbeat);
    options.connect_timeout = settings.take_duration("connect_timeout")?.unwrap_or(options.connect_timeout);
    options.ca_file = settings.take("ca_file").map(Into::into).or(options.ca_file.take());
    options.check()?;
    Ok(Box::new(options))
}

#[async_trait]
impl Config for RabbitOptions {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(RabbitPublisher::start(self.clone())?))
    }

    async fn probe(&self) -> Result<Vec<Finding>, Failure> {
        let mut options = self.clone();
        // An exchange that the relay declares need not exist yet.
        if options.declare.take().is_some() {
            options.exchange.clear();
        }
        check_and_close(options.start()?).await
    }

    async fn start_benchmark(&self, name: &str) -> Result<BenchmarkClients, Failure> {
        let mut options = self.clone().exchange("").routing_key(name);
        options.declare = None;
        let (connection, socket) = options.connect_bare().await?;
        let channels = prepare_benchmark(&connection, &options)
            .await
            .map_err(|error| Failure::failed(format!("cannot create the benchmark's queue: {error}")))?;
        let client = options.start()?;
        let baseline =
            BareClient { options, connection, _socket: socket, channels, next: AtomicUsize::new(0) };
        Ok(BenchmarkClients { client, baseline: Arc::new(baseline) })
    }
}

#[async_trait]
impl Client for RabbitPublisher {
    fn fault(&self) -> Option<String> {
        self.trouble().map(str::to_owned)
    }

    async fn close(&self) {
        RabbitPublisher::close(self).await;
    }
}

/// Declares a queue that is deleted with the connection, and opens the baseline's channels.
async fn prepare_benchmark(connection: &Connection, options: &RabbitOptions) -> lapin::Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for _ in 0..options.channels {
        let channel = connection.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        channels.push(channel);
    }
    let mut arguments = FieldTable::default();
    arguments.insert("x-max-length".into(), AMQPValue::LongInt(BENCHMARK_QUEUE_LENGTH));
    let exclusive = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
    channels[0].queue_declare(options.routing_key.as_str().into(), exclusive, arguments).await?;
    Ok(channels)
}

/// A benchmark's baseline: lapin alone, with the properties that the publisher sends.
struct BareClient {
    options: RabbitOptions,
    connection: Connection,
    /// Keeps the connection open.
    _socket: Box<dyn Send + Sync>,
    channels: Vec<Channel>,
    next: AtomicUsize,
}

#[async_trait]
impl Publisher for BareClient {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let mut headers = FieldTable::default();
        headers.insert(metadata::ATTEMPT.into(), AMQPValue::LongLongInt(1));
        for (name, value) in metadata::key_headers(&record) {
            headers.insert(name.into(), AMQPValue::LongString(value.into_owned().into()));
        }
        let properties = BasicProperties::default()
            .with_message_id(record.message_id().into())
            .with_type(record.event_type.as_str().into())
            .with_content_type(record.content_type.as_deref().unwrap_or_default().into())
            .with_delivery_mode(if self.options.persistent { 2 } else { 1 })
            .with_headers(headers)
            .with_timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        let channel = &self.channels[self.next.fetch_add(1, Ordering::Relaxed) % self.channels.len()];
        let mandatory = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
        let (queue, payload) =
            (self.options.routing_key.as_str(), record.payload.as_deref().unwrap_or_default());
        let confirm = async {
            channel.basic_publish("".into(), queue.into(), mandatory, payload, properties).await?.await
        };
        match confirm.await {
            Ok(confirmation) if confirmation.is_ack() => Ok(()),
            Ok(_) => Err(PublishError::failed("nacked by the broker")),
            Err(error) => Err(PublishError::unavailable(error.to_string())),
        }
    }
}

#[async_trait]
impl Client for BareClient {
    async fn close(&self) {
        // If this fails, the connection and its queue are already gone.
        let _ = self.connection.close(200, "done".into()).await;
    }
}
