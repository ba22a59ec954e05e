//! The consumer. It writes one invoice for each order, however often the event arrives.

use std::time::Duration;

use futures_util::TryStreamExt;
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::FieldTable;
use lapin::{Connection, ConnectionProperties};
use posthaste::{BoxError, Inbox};
use sqlx::PgPool;

use crate::orders::OrderCreated;

const PREFETCH: u16 = 32;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct Invoicing {
    pub amqp_url: String,
    pub queue: String,
    pub pool: PgPool,
    pub inbox: Inbox,
}

impl Invoicing {
    /// After any failure it connects again, and RabbitMQ repeats the unacknowledged messages in order. A message that keeps
    /// failing therefore holds up the queue until you deploy a fix.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) {
        let consuming = async {
            loop {
                if let Err(error) = self.consume().await {
                    tracing::warn!(%error, "the consumer failed, and starts again");
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            () = consuming => {}
            () = shutdown => {}
        }
    }

    async fn consume(&self) -> Result<(), BoxError> {
        let connection = Connection::connect(&self.amqp_url, ConnectionProperties::default()).await?;
        let channel = connection.create_channel().await?;
        channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;

        // With a single consumer at a time, several instances of the service keep the order.
        let options = BasicConsumeOptions { exclusive: true, ..BasicConsumeOptions::default() };
        let mut deliveries = channel
            .basic_consume(self.queue.as_str().into(), "".into(), options, FieldTable::default())
            .await?;

        while let Some(delivery) = deliveries.try_next().await? {
            self.apply(&delivery).await?;
            delivery.ack(BasicAckOptions::default()).await?; // only after the commit
        }
        Ok(())
    }

    async fn apply(&self, delivery: &Delivery) -> Result<(), BoxError> {
        let message_id = delivery.properties.message_id().as_ref().ok_or("the message has no id")?;
        let order: OrderCreated = serde_json::from_slice(&delivery.data)?;

        let mut tx = self.pool.begin().await?;
        let is_new = self.inbox.first_time(&mut tx, "invoicing", message_id).await?;
        if is_new {
            sqlx::query("INSERT INTO invoices (order_id, total) VALUES ($1, $2)")
                .bind(order.id)
                .bind(&order.total)
                .execute(&mut *tx)
                .await?;
        }
        tx.commit().await?;

        println!("{} order {}", if is_new { "invoiced" } else { "skipped a duplicate of" }, order.id);
        Ok(())
    }
}
