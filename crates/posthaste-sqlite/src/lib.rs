//! The SQLite store for [Posthaste](posthaste). Enqueue messages in a `rusqlite` transaction, and a relay publishes them.
//!
//! ```rust
//! use posthaste::{Admin, Message};
//! use posthaste_sqlite::rusqlite::{Connection, TransactionBehavior};
//! use posthaste_sqlite::{SqliteOptions, SqliteStore};
//!
//! # async fn example(path: &std::path::Path) -> Result<(), Box<dyn std::error::Error>> {
//! let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
//! store.migrate().await?; // or `posthaste migrate`, or apply `migration_sql()` with your migration tool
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
//! Pass `store` to [`Relay::builder`](posthaste::Relay::builder) to publish from this process, or run `posthaste relay`. An
//! SQLite outbox has one lane: one relay publishes, and others on the same file stand by.
//!
//! Use `BEGIN IMMEDIATE` for a transaction that reads before it writes, and [`fair_busy_timeout`] if there are many writers.
//! `docs/sqlite.md` in the repository covers durability, the write-ahead log, and linking with sqlx or Diesel.

#[path = "ops/repair/mod.rs"]
mod actions;
#[path = "schema/additions.rs"]
mod additions;
#[path = "store/admin.rs"]
mod admin;
#[path = "connection/thread.rs"]
mod connection;
#[path = "connection/session.rs"]
mod database;
#[path = "ops/diagnostics.rs"]
mod diagnostics;
mod error;
#[path = "schema/relay_health.rs"]
mod health;
mod inbox;
#[path = "lease/mod.rs"]
mod lease;
#[path = "ops/inspect/mod.rs"]
mod list;
#[path = "ops/dead_letters/mod.rs"]
mod mend;
mod options;
#[path = "ops/destinations/mod.rs"]
mod pause;
#[cfg(test)]
#[path = "plans/mod.rs"]
mod plans;
#[path = "maintenance/retention.rs"]
mod purge;
#[path = "read/reader.rs"]
mod read;
#[path = "read/rewind.rs"]
mod rewind;
#[path = "ops/search/mod.rs"]
mod scan;
#[path = "read/schedule.rs"]
mod schedule;
#[path = "schema/mod.rs"]
mod schema;
#[path = "schema/script.rs"]
mod script;
#[path = "settle/mod.rs"]
mod settle;
#[path = "table/sql.rs"]
mod sql;
#[path = "ops/stats/mod.rs"]
mod stats;
#[path = "store/handle.rs"]
mod store;
#[path = "table/time.rs"]
mod time;
#[path = "maintenance/mod.rs"]
mod upkeep;
#[path = "table/value.rs"]
mod value;
#[path = "connection/limits.rs"]
mod watch;

pub use options::{SqliteOptions, Synchronous};
pub use rusqlite;
pub use store::SqliteStore;
pub use watch::fair_busy_timeout;

/// The example of the project's front page.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
mod front_page {}
