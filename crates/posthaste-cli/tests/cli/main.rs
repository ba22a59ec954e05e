//! Tests of the real binary, grouped by what they need. Each test has its own database.
#![allow(clippy::unwrap_used, reason = "test code")]

mod brokers;
mod databases;
mod faults;
mod no_server;
mod releases;
mod support;
