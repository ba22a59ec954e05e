//! A RabbitMQ exchange, and the messages that it receives.

use std::net::SocketAddr;
use std::sync::Mutex;

use lapin::options::{BasicGetOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use posthaste::MessageId;
use posthaste_test_support::shared::rabbitmq_url;
use tokio::runtime::Runtime;

/// An exchange and its queue, which are deleted when the connection closes.
pub(crate) struct Broker {
    runtime: Runtime,
    url: String,
    exchange: String,
    queue: String,
    channel: Channel,
    _connection: Connection,
    received: Mutex<Vec<MessageId>>,
}

impl Broker {
    pub(crate) fn new() -> Self {
        let url = rabbitmq_url();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let exchange = format!("posthaste_test_{}", MessageId::generate());
        let (connection, channel, queue) = runtime.block_on(declare(&url, &exchange));
        Self { runtime, url, exchange, queue, channel, _connection: connection, received: Mutex::default() }
    }

    pub(crate) fn address(&self) -> String {
        let address = self.url.rsplit('@').next().unwrap();
        address.split('/').next().unwrap().to_owned()
    }

    /// The exchange's URL through a proxy.
    pub(crate) fn proxied_url(&self, proxy: SocketAddr) -> String {
        let url = self.url.replace(&self.address(), &proxy.to_string());
        format!("{url}?exchange={}&heartbeat=1&connect_timeout=1", self.exchange)
    }

    /// The messages received so far, in order.
    pub(crate) fn received(&self) -> Vec<MessageId> {
        let mut received = self.received.lock().unwrap();
        let options = BasicGetOptions { no_ack: true };
        self.runtime.block_on(async {
            while let Some(message) =
                self.channel.basic_get(self.queue.as_str().into(), options).await.unwrap()
            {
                let id = message.delivery.properties.message_id().as_ref().unwrap().to_string();
                received.push(MessageId::new(id.parse().unwrap()).unwrap());
            }
        });
        received.clone()
    }
}

async fn declare(url: &str, exchange: &str) -> (Connection, Channel, String) {
    let connection = Connection::connect(url, ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    let options = ExchangeDeclareOptions { auto_delete: true, ..ExchangeDeclareOptions::default() };
    let (kind, none) = (ExchangeKind::Topic, FieldTable::default);
    channel.exchange_declare(exchange.into(), kind, options, none()).await.unwrap();
    let options = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
    let queue = channel.queue_declare("".into(), options, none()).await.unwrap().name().to_string();
    let options = QueueBindOptions::default();
    channel.queue_bind(queue.as_str().into(), exchange.into(), "#".into(), options, none()).await.unwrap();
    (connection, channel, queue)
}
