//! The conformance suite, and the behaviour that is specific to SQLite.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

mod conformance;
mod enqueue;
mod extended;
mod files;
mod id_generator;
mod locks;
mod names;
mod plain_sql;
mod purge;
mod read;
mod schema;
mod support;
