//! Tests against in-process brokers that speak the Kafka protocol, or in part against `POSTHASTE_TEST_KAFKA`.
#![allow(clippy::unwrap_used, reason = "all of it is tests")]

mod bearer;
mod check;
mod cluster;
mod failures;
mod partitions;
mod security;
mod server;
mod settings;

posthaste_testkit::publisher_conformance!(posthaste_testkit::broker::BrokerFixture<server::Server>);
