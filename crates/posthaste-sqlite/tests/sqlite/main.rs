//! What SQLite brings with it, beside what every store promises.
#![expect(clippy::unwrap_used, reason = "helpers of tests may panic")]

mod conformance;
mod enqueue;
mod files;
mod id_generator;
mod locks;
mod names;
mod plain_sql;
mod purge;
mod read;
mod schema;
mod simulation;
mod support;
