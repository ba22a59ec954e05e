//! A service with Diesel on SQLite. It writes an order and its event in one transaction on a blocking thread, and a
//! relay in the same process publishes the event.

use std::path::Path;
use std::sync::Arc;

use diesel::prelude::*;
use posthaste::diesel_2::InTransaction;
use posthaste::{Admin, BoxError, Message, Outbox, Record, Relay, publish_fn};
use posthaste_sqlite::{SqliteOptions, SqliteStore};

diesel::table! {
    orders (id) {
        id -> BigInt,
        total -> Text,
    }
}

/// A row of the `orders` table.
#[derive(Insertable, serde::Serialize)]
pub struct Order<'a> {
    pub id: i64,
    pub total: &'a str,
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
    pub async fn open(
        path: &Path,
        destination: impl Fn(Arc<Record>) + Send + Sync + 'static,
    ) -> Result<(Self, Relay), BoxError> {
        let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
        store.migrate().await?;
        let outbox = store.outbox();
        let publisher = publish_fn(move |record| {
            destination(record); // publish to your broker here; `Ok` confirms delivery
            async { Ok::<_, BoxError>(()) }
        })
        .detect_outages();
        let relay = Relay::builder(Arc::new(store)).publisher(publisher).build()?;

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
            let message = Message::new("order.created").aggregate("order", order.id).json(order)?;
            Ok::<_, BoxError>(outbox.enqueue(InTransaction(connection), &message)?)
        })?;
        receipt.wake();
        Ok(())
    }
}
