//! A service with Diesel on SQLite. It writes an order and its event in one transaction on a blocking thread, and a
//! relay in the same process publishes the event.

use std::path::Path;
use std::sync::Arc;

use diesel::prelude::*;
use posthaste::diesel_2::InTransaction;
use posthaste::{BoxError, Delivery, Handlers, Message, Outbox, Relay, TypedEvent};
use posthaste_sqlite::{SqliteOptions, SqliteStore};

diesel::table! {
    orders (id) {
        id -> BigInt,
        total -> Text,
    }
}

/// A row of the `orders` table.
#[derive(Insertable)]
pub struct Order<'a> {
    pub id: i64,
    pub total: &'a str,
}

/// The event of a new order.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct OrderCreated {
    pub id: i64,
    pub total: String,
}

impl TypedEvent for OrderCreated {
    const TYPE: &str = "order.created";
}

/// Stands in for a client of a mail service. It takes the id of an order.
pub type Mailer = Arc<dyn Fn(i64) + Send + Sync>;

/// The handler of the event. If it returns an error, the relay retries.
async fn send_confirmation(order: Delivery<OrderCreated>, mailer: Mailer) -> Result<(), BoxError> {
    mailer(order.id);
    Ok(())
}

/// The service, with its own database connection.
pub struct Shop {
    connection: SqliteConnection,
    outbox: Outbox,
}

impl Shop {
    /// Creates the service and the relay that publishes its events.
    ///
    /// # Errors
    /// A database error.
    pub async fn open(path: &Path, mailer: Mailer) -> Result<(Self, Relay), BoxError> {
        let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
        posthaste::install(&store).await?;
        let outbox = store.outbox();
        let handlers = Handlers::new(mailer).on(send_confirmation);
        let relay = Relay::recommended(store).publisher(handlers).build()?;

        let mut connection =
            SqliteConnection::establish(path.to_str().ok_or("the path is not valid UTF-8")?)?;
        diesel::sql_query("PRAGMA busy_timeout = 5000").execute(&mut connection)?;
        diesel::sql_query("CREATE TABLE IF NOT EXISTS orders (id BIGINT PRIMARY KEY, total TEXT NOT NULL)")
            .execute(&mut connection)?;
        Ok((Self { connection, outbox }, relay))
    }

    /// Places an order. This blocks, so call it through `spawn_blocking` from async code.
    ///
    /// # Errors
    /// A database error.
    pub fn place(&mut self, order: &Order<'_>) -> Result<(), BoxError> {
        let outbox = &self.outbox;
        // `BEGIN IMMEDIATE` takes the write lock first, so a concurrent write cannot abort the transaction.
        let receipt = self.connection.immediate_transaction(|connection| {
            diesel::insert_into(orders::table).values(order).execute(connection)?;
            let event = OrderCreated { id: order.id, total: order.total.to_owned() };
            let message = Message::of(&event)?.aggregate("order", order.id);
            Ok::<_, BoxError>(outbox.enqueue(InTransaction(connection), &message)?)
        })?;
        receipt.wake();
        Ok(())
    }
}
