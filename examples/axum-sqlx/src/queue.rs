//! The consumer's queue. docs/rabbitmq.md explains its arguments.

use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, ExchangeKind};

/// Declares the exchange, one queue for all events of orders, and a queue for rejected messages.
pub async fn declare(channel: &Channel, exchange: &str, queue: &str) -> lapin::Result<()> {
    let durable = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
    channel.exchange_declare(exchange.into(), ExchangeKind::Topic, durable, FieldTable::default()).await?;

    let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
    let rejected = format!("{queue}.rejected");
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    channel.queue_declare(rejected.as_str().into(), durable, arguments.clone()).await?;

    arguments.insert("x-single-active-consumer".into(), AMQPValue::Boolean(true));
    arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(1_000_000));
    arguments.insert("x-dead-letter-exchange".into(), AMQPValue::LongString("".into()));
    arguments.insert("x-dead-letter-routing-key".into(), AMQPValue::LongString(rejected.into()));
    channel.queue_declare(queue.into(), durable, arguments).await?;

    let options = QueueBindOptions::default();
    channel.queue_bind(queue.into(), exchange.into(), "order.#".into(), options, FieldTable::default()).await
}
