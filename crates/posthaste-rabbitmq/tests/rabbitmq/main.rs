//! Integration tests of the RabbitMQ publisher, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod backpressure;
mod conformance;
mod header_properties;
mod network;
mod node;
mod relay;
mod responses;
mod support;
mod tls;
mod unresponsive;
