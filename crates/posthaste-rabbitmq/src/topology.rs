//! The exchange and queues that are declared on each new connection.

use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, ExchangeKind};
use posthaste::Error;
use posthaste_connect::invalid;

use crate::uri::check_name;

/// The durable exchange and queues that a publisher declares. If they exist with different settings, the destination is
/// unavailable (`declaration refused`).
///
/// ```
/// use posthaste_rabbitmq::{ExchangeType, QueueSpec, RabbitOptions, Topology};
///
/// let topology = Topology::new(ExchangeType::Topic)
///     .queue(QueueSpec::new("billing").bind("order.*"))
///     .queue(QueueSpec::new("audit").bind("#").quorum());
/// let options = RabbitOptions::new("amqp://rabbit/shop").exchange("events").declare(topology);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topology {
    /// The type of the exchange.
    pub exchange_type: ExchangeType,
    /// The queues. Default: none.
    pub queues: Vec<QueueSpec>,
}

/// The routing algorithm of an exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ExchangeType {
    /// Routes to the queues bound with the routing key.
    Direct,
    /// Routes to all bound queues.
    Fanout,
    /// Routes to the queues bound with a pattern that matches the routing key.
    Topic,
    /// Routes by message headers.
    Headers,
}

/// A queue to declare.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSpec {
    /// Its name, 1 to 255 bytes.
    pub name: String,
    /// The routing keys or patterns it is bound with.
    pub bindings: Vec<String>,
    /// Whether it is a quorum queue. Default: `false`.
    pub quorum: bool,
}

impl Topology {
    /// Creates a topology with an exchange of this type and no queues.
    pub fn new(exchange_type: ExchangeType) -> Self {
        Self { exchange_type, queues: Vec::new() }
    }

    /// Adds a queue.
    pub fn queue(mut self, queue: QueueSpec) -> Self {
        self.queues.push(queue);
        self
    }

    /// Validates the names.
    pub(crate) fn check(&self, exchange: &str) -> Result<(), Error> {
        if exchange.is_empty() || exchange.starts_with("amq.") {
            return Err(invalid(format!(
                "the exchange {exchange:?} is reserved by RabbitMQ and cannot be declared; choose another name"
            )));
        }
        for queue in &self.queues {
            check_name("a queue's name", &queue.name)?;
            queue.bindings.iter().try_for_each(|key| check_name("a binding", key))?;
        }
        if self.queues.iter().any(|queue| queue.name.is_empty()) {
            return Err(invalid("a queue to declare has no name"));
        }
        Ok(())
    }

    pub(crate) async fn declare(&self, channel: &Channel, exchange: &ShortString) -> lapin::Result<()> {
        let durable = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
        let kind = match self.exchange_type {
            ExchangeType::Direct => ExchangeKind::Direct,
            ExchangeType::Fanout => ExchangeKind::Fanout,
            ExchangeType::Topic => ExchangeKind::Topic,
            ExchangeType::Headers => ExchangeKind::Headers,
        };
        channel.exchange_declare(exchange.clone(), kind, durable, FieldTable::default()).await?;
        for queue in &self.queues {
            let name = short(&queue.name);
            let mut arguments = FieldTable::default();
            if queue.quorum {
                arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
            }
            let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
            channel.queue_declare(name.clone(), durable, arguments).await?;
            for key in &queue.bindings {
                let options = QueueBindOptions::default();
                let arguments = FieldTable::default();
                channel.queue_bind(name.clone(), exchange.clone(), short(key), options, arguments).await?;
            }
        }
        Ok(())
    }
}

impl QueueSpec {
    /// Creates a queue without bindings.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), bindings: Vec::new(), quorum: false }
    }

    /// Binds it to the exchange.
    pub fn bind(mut self, routing_key: impl Into<String>) -> Self {
        self.bindings.push(routing_key.into());
        self
    }

    /// Makes it a quorum queue.
    pub fn quorum(mut self) -> Self {
        self.quorum = true;
        self
    }
}

impl ExchangeType {
    /// Parses RabbitMQ's name for the type.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "direct" => Some(Self::Direct),
            "fanout" => Some(Self::Fanout),
            "topic" => Some(Self::Topic),
            "headers" => Some(Self::Headers),
            _ => None,
        }
    }
}

/// Checks that an exchange exists. If it does not, the broker closes the channel.
pub(crate) async fn check_exchange(channel: &Channel, exchange: &ShortString) -> lapin::Result<()> {
    let passive = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
    channel.exchange_declare(exchange.clone(), ExchangeKind::Direct, passive, FieldTable::default()).await
}

/// Converts a name that [`Topology::check`] has validated.
fn short(name: &str) -> ShortString {
    ShortString::try_new(name).unwrap_or_default()
}
