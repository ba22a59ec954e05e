//! Kills, freezes and disconnects real relay processes on every database. Counts losses, published rollbacks,
//! duplicates and order violations, and compares them with the guarantees.
//!
//! `./test full extended` runs a subset, and `./test --faults` runs everything (docs/reliability.md).
#![allow(clippy::unwrap_used, reason = "test code")]

mod broker;
mod cell;
mod crash_matrix;
mod fan_out;
#[path = "../cli/mysql_server.rs"]
#[allow(dead_code, reason = "shared with other test binaries")]
mod mysql_server;
mod outage;
mod producer;
#[path = "../../../posthaste-http/tests/webhooks/receiver.rs"]
#[allow(dead_code, reason = "shared with other test binaries")]
mod receiver;
mod relays;
mod report;
#[path = "../cli/server.rs"]
#[allow(dead_code, reason = "shared with other test binaries")]
mod server;
mod soak;
mod stores;
#[path = "../cli/support.rs"]
#[allow(dead_code, reason = "shared with other test binaries")]
mod support;
