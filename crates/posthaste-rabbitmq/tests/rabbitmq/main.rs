//! Integration tests of the RabbitMQ publisher, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod answers;
mod backpressure;
mod conformance;
mod network;
mod node;
mod relay;
mod silence;
mod support;
mod tls;
