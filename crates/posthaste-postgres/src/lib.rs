//! The PostgreSQL store for [Posthaste](posthaste). Relays and administration use [`PostgresStore`]. Producers and
//! consumers use [`posthaste::Outbox`] and [`posthaste::Inbox`] with their own driver.
//!
//! Requires PostgreSQL 13 or later. No extension or superuser is needed.

mod actions;
mod additions;
mod admin;
mod bloat;
mod connect;
mod connection;
mod diagnostics;
mod direct;
mod enqueue_function;
mod error;
mod firm;
mod health;
mod inbox;
mod lease;
mod options;
mod page;
mod partitions;
mod places;
#[cfg(test)]
mod plans;
mod ranges;
mod read;
mod repair;
mod rewind;
mod row_security;
mod scan;
mod schedule;
mod schema;
mod search_path;
mod sequence;
mod settle;
mod sql;
mod store;
mod target;
mod upkeep;
mod value;
mod wake;
mod wake_trigger;
mod warnings;

pub use options::{Partition, PostgresOptions};
pub use partitions::{PartitionPlan, PartitionReport};
pub use store::PostgresStore;
