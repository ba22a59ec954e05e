//! The producer. It writes an order and enqueues its event in one transaction.

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use posthaste::{BoxError, Message, Outbox, TypedEvent};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;

/// The event, which is also the body of the request.
#[derive(Serialize, Deserialize)]
pub struct OrderCreated {
    pub id: i64,
    pub total: String,
}

impl TypedEvent for OrderCreated {
    const TYPE: &str = "order.created";
}

#[derive(Clone)]
struct Shop {
    pool: PgPool,
    outbox: Outbox,
}

pub fn router(pool: PgPool, outbox: Outbox) -> Router {
    Router::new().route("/orders", post(place_order)).with_state(Shop { pool, outbox })
}

async fn place_order(State(shop): State<Shop>, Json(order): Json<OrderCreated>) -> StatusCode {
    // A client's disconnect drops this future. A separate task lets the transaction finish.
    let placed = tokio::spawn(place(shop, order)).await.unwrap_or_else(|panic| Err(panic.into()));
    placed.unwrap_or_else(|error| {
        tracing::error!(%error, "the order was not placed");
        StatusCode::INTERNAL_SERVER_ERROR
    })
}

async fn place(shop: Shop, order: OrderCreated) -> Result<StatusCode, BoxError> {
    let mut tx = shop.pool.begin().await?;
    let inserted = sqlx::query("INSERT INTO orders (id, total) VALUES ($1, $2) ON CONFLICT DO NOTHING")
        .bind(order.id)
        .bind(&order.total)
        .execute(&mut *tx)
        .await?;
    if inserted.rows_affected() == 0 {
        return Ok(StatusCode::OK); // a repeated request
    }

    let receipt = shop.outbox.enqueue(&mut tx, &Message::of(&order)?.aggregate("order", order.id)).await?;
    tx.commit().await?;
    receipt.wake(); // the relay need not wait for its next poll
    Ok(StatusCode::CREATED)
}
