//! The MySQL and MariaDB store for [Posthaste](posthaste). Relays and administration use [`MySqlStore`]. Producers and
//! consumers use [`posthaste::Outbox`] and [`posthaste::Inbox`] with their own driver.
//!
//! Requires MySQL 8.0 or MariaDB 10.6 or later, with `InnoDB`.

mod additions;
mod admin;
mod cleanup;
mod connect;
mod connection;
mod diagnostics;
mod enqueue_procedure;
mod error;
mod health;
mod inbox;
mod large_json;
mod layout;
mod lease;
mod mend;
mod options;
mod order;
mod partitions;
mod pending;
#[cfg(test)]
mod plans;
mod read;
mod repair;
mod row;
mod rows;
mod scan;
mod schedule;
mod schema;
mod sequence;
mod settle;
mod snapshot;
mod sql;
mod stats;
mod store;
mod target;
mod uncommitted;
mod upkeep;
mod value;
mod warnings;
mod watermark;

pub use cleanup::{Cleanup, CleanupReport};
pub use options::{MySqlOptions, Partition, Payload};

pub use partitions::{PartitionPlan, PartitionReport};
pub use store::MySqlStore;
