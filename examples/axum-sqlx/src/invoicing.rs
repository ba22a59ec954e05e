//! The consumer. It writes one invoice for each order, however often the event arrives.

use std::pin::pin;
use std::time::Duration;

use futures_util::TryStreamExt;
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, ConfirmSelectOptions};
use lapin::protocol::constants::REPLY_SUCCESS;
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties, Consumer};
use posthaste::{BoxError, Inbox, TypedEvent};
use sqlx::PgPool;

use crate::orders::OrderCreated;
use crate::queue;

const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct Invoicing {
    pub amqp_url: String,
    pub exchange: String,
    pub pool: PgPool,
    pub inbox: Inbox,
}

impl Invoicing {
    /// Handles one message at a time, and connects again after a failure of the broker.
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) {
        let mut shutdown = pin!(shutdown);
        while let Err(error) = self.consume_until(&mut shutdown).await {
            tracing::warn!(%error, "the consumer failed, and connects again");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn consume_until(&self, mut shutdown: impl Future<Output = ()> + Unpin) -> Result<(), BoxError> {
        let (connection, channel, mut deliveries) = tokio::select! {
            subscribed = self.subscribe() => subscribed?,
            () = &mut shutdown => return Ok(()),
        };
        let result = tokio::select! {
            result = self.handle_all(&channel, &mut deliveries) => result,
            () = shutdown => Ok(()),
        };

        // Dropping `deliveries` first would cancel the subscription. A standby could then overtake the current message.
        let _ = connection.close(REPLY_SUCCESS, "stopping".into()).await;
        result
    }

    async fn subscribe(&self) -> lapin::Result<(Connection, Channel, Consumer)> {
        let connection = Connection::connect(&self.amqp_url, ConnectionProperties::default()).await?;
        let channel = connection.create_channel().await?;
        let name = format!("{}.invoicing", self.exchange);
        queue::declare(&channel, &self.exchange, &name).await?;

        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        channel.basic_qos(1, BasicQosOptions::default()).await?;

        // A single consumer keeps the order. The broker refuses other replicas, which keep trying as standbys.
        let options = BasicConsumeOptions { exclusive: true, ..BasicConsumeOptions::default() };
        let deliveries =
            channel.basic_consume(name.as_str().into(), "".into(), options, FieldTable::default()).await?;
        println!("consuming {name}");
        Ok((connection, channel, deliveries))
    }

    async fn handle_all(&self, channel: &Channel, deliveries: &mut Consumer) -> Result<(), BoxError> {
        while let Some(delivery) = deliveries.try_next().await? {
            match parse(&delivery) {
                Ok(Some((message_id, order))) => self.apply_with_retries(message_id, &order).await,
                Ok(None) => {}
                Err(error) => {
                    tracing::error!(id = ?delivery.properties.message_id(), %error, "rejected a message");
                    queue::copy_to_rejected(channel, deliveries.queue().as_str(), &delivery).await?;
                }
            }
            delivery.ack(BasicAckOptions::default()).await?; // only after the commit
        }
        Err("the broker has cancelled the subscription".into())
    }

    /// Keeps the message between attempts, because a requeued one can lose its place.
    async fn apply_with_retries(&self, message_id: &str, order: &OrderCreated) {
        while let Err(error) = self.apply(message_id, order).await {
            tracing::warn!(id = message_id, %error, "retrying a message");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn apply(&self, message_id: &str, order: &OrderCreated) -> Result<(), BoxError> {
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

/// Returns the message id and the event, or `None` for another event type. No retry can help after an error.
fn parse(delivery: &Delivery) -> Result<Option<(&str, OrderCreated)>, BoxError> {
    if delivery.properties.kind().as_ref().is_some_and(|kind| kind.as_str() != OrderCreated::TYPE) {
        return Ok(None);
    }

    let message_id = delivery.properties.message_id().as_ref().map_or("", |id| id.as_str());
    if message_id.trim().is_empty() {
        return Err("the message has no id".into());
    }

    let order: OrderCreated = serde_json::from_slice(&delivery.data)?;
    if message_id.contains('\0') || order.total.contains('\0') {
        return Err("PostgreSQL cannot store the character NUL".into());
    }
    Ok(Some((message_id, order)))
}
