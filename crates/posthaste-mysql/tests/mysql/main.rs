//! Integration tests of the MySQL and MariaDB store, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod additions;
mod adoption;
mod backfill;
mod backlog;
mod client;
mod conformance;
mod conformance_partitioned;
mod cost;
mod dedicated_server;
mod drain;
mod errors;
mod fan_out;
mod freeze;
mod locking;
mod network;
mod operations;
mod other_rows;
mod partitions;
mod plain_sql;
mod pool;
mod roles;
mod sequence;
mod simulation;
mod support;
mod teardown;
mod upgrade;
