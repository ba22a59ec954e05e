//! A synchronous program with rusqlite. The relay runs on a separate thread with its own Tokio runtime.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use posthaste::{
    BoxError, Delivery, Handlers, Message, Outbox, Receipt, Relay, RelayHandle, Summary, TypedEvent,
};
use posthaste_sqlite::{SqliteOptions, SqliteStore, fair_busy_timeout};
use rusqlite::{Connection, Transaction, TransactionBehavior};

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

/// Writes an order and its event. Returns the order's id.
///
/// # Errors
/// A database error.
pub fn place_order(tx: &Transaction<'_>, outbox: &Outbox, total: &str) -> Result<(i64, Receipt), BoxError> {
    tx.execute("INSERT INTO orders (total) VALUES (?1)", [total])?;
    let id = tx.last_insert_rowid();
    let message = Message::of(&OrderCreated { id, total: total.to_owned() })?.aggregate("order", id);
    Ok((id, outbox.enqueue(tx, &message)?))
}

/// The program.
pub struct Shop {
    connection: Connection,
    outbox: Outbox,
    handle: RelayHandle,
    relay: JoinHandle<Result<Summary, posthaste::Error>>,
}

impl Shop {
    /// Opens the database, creates its tables, and starts the relay.
    ///
    /// # Errors
    /// A database error.
    pub fn open(path: &Path, mailer: Mailer) -> Result<Self, BoxError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
        runtime.block_on(posthaste::install(&store))?;
        let outbox = store.outbox();
        let handlers = Handlers::new(mailer).on(send_confirmation);
        let relay = Relay::recommended(store).publisher(handlers).build()?;
        let handle = relay.handle();
        let relay = std::thread::spawn(move || runtime.block_on(relay.run_until(std::future::pending())));

        let mut connection = Connection::open(path)?;
        fair_busy_timeout(&mut connection, std::time::Duration::from_secs(5))?;
        connection.execute_batch(
            "CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, total TEXT NOT NULL)",
        )?;
        Ok(Self { connection, outbox, handle, relay })
    }

    /// Places an order and returns its id.
    ///
    /// # Errors
    /// A database error.
    pub fn place(&mut self, total: &str) -> Result<i64, BoxError> {
        let tx = self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let (id, receipt) = place_order(&tx, &self.outbox, total)?;
        tx.commit()?;
        receipt.wake();
        Ok(id)
    }

    /// Stops the relay after it has finished the publishes in flight.
    ///
    /// # Errors
    /// The error that stopped the relay, if any.
    pub fn close(self) -> Result<Summary, BoxError> {
        self.handle.stop();
        Ok(self.relay.join().map_err(|_| "the relay panicked")??)
    }
}
