//! Producers: an order and its message in one transaction, some of which are rolled back on purpose.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use posthaste::{Message, MessageId, Outbox};
use rusqlite::{Connection, TransactionBehavior};
use tokio::time::Instant;

use super::seeded_fraction;
use crate::failure::Failure;

/// The business table.
pub(crate) const ORDERS_TABLE: &str = "
    CREATE TABLE orders (
        message_id TEXT PRIMARY KEY,
        customer INTEGER NOT NULL,
        number INTEGER NOT NULL
    )";

/// The probability that a transaction is rolled back and repeated.
const ROLLBACK_PROBABILITY: f64 = 0.05;
const MAX_PRODUCERS: u64 = 4;

/// The parameters of a demo run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parameters {
    pub(crate) messages: u64,
    pub(crate) keys: u64,
    pub(crate) fail: f64,
    pub(crate) seed: u64,
}

impl Parameters {
    /// The number of producer threads.
    pub(crate) fn producers(&self) -> u64 {
        self.keys.min(MAX_PRODUCERS)
    }
}

/// A message that was committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committed {
    pub(crate) id: MessageId,
    pub(crate) key: u64,
    /// When the commit returned.
    pub(crate) at: Instant,
}

/// The messages that one producer committed and rolled back.
#[derive(Debug, Default)]
pub(crate) struct Produced {
    pub(crate) committed: Vec<Committed>,
    pub(crate) rolled_back: HashSet<MessageId>,
}

/// Produces one producer's share of the messages. Each key belongs to one producer, because overlapping transactions
/// of one key have no defined order.
pub(crate) fn produce(
    database: &Path,
    outbox: &Outbox,
    parameters: Parameters,
    thread: u64,
    stop: &AtomicBool,
) -> Result<Produced, Failure> {
    let mut connection = connect(database).map_err(failed)?;
    let mut produced = Produced::default();
    let Parameters { messages, keys, seed, .. } = parameters;
    for index in (0..messages).filter(|index| index % keys % parameters.producers() == thread) {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = index % keys;
        let number = index / keys;
        if seeded_fraction(seed, ("roll back", index)) < ROLLBACK_PROBABILITY {
            produced.rolled_back.insert(place_order(&mut connection, outbox, key, number, false)?);
        }
        let id = place_order(&mut connection, outbox, key, number, true)?;
        produced.committed.push(Committed { id, key, at: Instant::now() });
    }
    Ok(produced)
}

/// Opens a connection with typical application settings.
pub(super) fn connect(database: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(database)?;
    connection.busy_timeout(Duration::from_secs(10))?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    Ok(connection)
}

/// Writes an order and its message in one transaction.
fn place_order(
    connection: &mut Connection,
    outbox: &Outbox,
    customer: u64,
    number: u64,
    commit: bool,
) -> Result<MessageId, Failure> {
    let event = serde_json::json!({ "customer": customer, "number": number, "total": "12.50" });
    let message = Message::new("order.placed").aggregate("customer", customer).json(&event)?;
    let [customer, number] = [customer, number].map(|value| i64::try_from(value).unwrap_or(i64::MAX));
    let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(failed)?;
    tx.prepare_cached("INSERT INTO orders (message_id, customer, number) VALUES (?1, ?2, ?3)")
        .and_then(|mut insert| insert.execute((message.id().to_string(), customer, number)))
        .map_err(failed)?;
    let receipt = outbox.enqueue(&tx, &message)?;
    if commit {
        tx.commit().map_err(failed)?;
        receipt.wake();
    } else {
        tx.rollback().map_err(failed)?;
    }
    Ok(message.id())
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
pub(super) fn failed(error: rusqlite::Error) -> Failure {
    Failure::failed(format!("a producer of the demo failed: {error}"))
}
