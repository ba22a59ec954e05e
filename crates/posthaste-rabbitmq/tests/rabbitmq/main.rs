//! Integration tests of the RabbitMQ publisher, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod conformance;
mod extended;
mod header_properties;
mod responses;
mod support;
mod tls;
