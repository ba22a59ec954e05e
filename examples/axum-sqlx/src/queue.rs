//! The consumer's queue. It has no arguments, because RabbitMQ cannot add any to a queue that already exists.

use lapin::message::Delivery;
use lapin::options::{BasicPublishOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Confirmation, ExchangeKind};
use posthaste::{BoxError, TypedEvent};

use crate::orders::OrderCreated;

/// Declares the exchange, one queue for all of the consumer's events, and a queue for rejected messages.
pub async fn declare(channel: &Channel, exchange: &str, queue: &str) -> lapin::Result<()> {
    let durable = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
    channel.exchange_declare(exchange.into(), ExchangeKind::Topic, durable, FieldTable::default()).await?;

    let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(rejected(queue).into(), durable, FieldTable::default()).await?;
    channel.queue_declare(queue.into(), durable, FieldTable::default()).await?;

    let options = QueueBindOptions::default();
    channel
        .queue_bind(queue.into(), exchange.into(), OrderCreated::TYPE.into(), options, FieldTable::default())
        .await
}

/// Copies a message to the queue for rejected messages. The channel must have publisher confirms.
pub async fn copy_to_rejected(channel: &Channel, queue: &str, delivery: &Delivery) -> Result<(), BoxError> {
    let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
    let properties = delivery.properties.clone();
    let confirmation =
        channel.basic_publish("".into(), rejected(queue).into(), options, &delivery.data, properties).await?;

    match confirmation.await? {
        Confirmation::Ack(None) => Ok(()),
        _ => Err("the broker did not store a rejected message".into()),
    }
}

fn rejected(queue: &str) -> String {
    format!("{queue}.rejected")
}
