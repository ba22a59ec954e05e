//! The SQLite store for [Posthaste](posthaste). Enqueue messages in a `rusqlite` transaction, and a relay publishes them.
//!
//! **Audience:** applications.
//!
//! ```rust
//! use posthaste::{Admin, Message};
//! use posthaste_sqlite::rusqlite::{Connection, TransactionBehavior};
//! use posthaste_sqlite::{SqliteOptions, SqliteStore};
//!
//! # async fn example(path: &std::path::Path) -> Result<(), Box<dyn std::error::Error>> {
//! let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
//! posthaste::install(&store).await?; // or `posthaste migrate`, or apply `migration_sql()` with your migration tool
//! let outbox = store.outbox(); // or `posthaste::Outbox::new("outbox")` where the relay runs elsewhere
//!
//! let mut connection = Connection::open(path)?;
//! connection.execute_batch("CREATE TABLE orders (id INTEGER PRIMARY KEY, total TEXT NOT NULL)")?;
//!
//! // Rolled back: neither the order nor its message exists.
//! let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
//! tx.execute("INSERT INTO orders VALUES (6, '3.00')", [])?;
//! outbox.enqueue(&tx, &Message::new("order.created").aggregate("order", 6))?;
//! tx.rollback()?;
//!
//! // Committed: both do.
//! let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
//! tx.execute("INSERT INTO orders VALUES (7, '12.50')", [])?;
//! let receipt = outbox.enqueue(&tx, &Message::new("order.created").aggregate("order", 7))?;
//! tx.commit()?;
//! receipt.wake(); // a relay in this process need not wait for its next poll
//!
//! assert_eq!(store.stats(None).await?.ready.count, 1);
//! # Ok(()) }
//! # tokio::runtime::Runtime::new().unwrap().block_on(async {
//! #     let folder = tempfile::tempdir().unwrap();
//! #     example(&folder.path().join("shop.db")).await.unwrap();
//! # });
//! ```
//!
//! Pass `store` to [`Relay::recommended`](posthaste::Relay::recommended) to publish from this process, or run `posthaste relay`. An
//! SQLite outbox has one lane: one relay publishes, and others on the same file stand by.
//!
//! Use `BEGIN IMMEDIATE` for a transaction that reads before it writes, and [`fair_busy_timeout`] if there are many writers.
//! `docs/sqlite.md` in the repository covers durability, the write-ahead log, and linking with sqlx or Diesel.

mod connection;
mod error;
mod fan_out;
mod history;
mod lease;
mod maintenance;
mod ops;
mod options;
#[cfg(test)]
mod plans;
mod pool;
mod read;
mod schema;
mod settle;
mod store;
mod table;

pub use connection::fair_busy_timeout;
pub use options::{SqliteOptions, Synchronous};
pub use pool::SqlitePools;
pub use rusqlite;
pub use store::SqliteStore;

/// Runs the README's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
mod front_page {}
