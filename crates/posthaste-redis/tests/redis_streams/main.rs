//! Tests against `redis-server`. Each starts its own.
#![allow(clippy::unwrap_used, reason = "all of it is tests")]

mod batches;
mod check;
mod failures;
mod replicas;
mod security;
mod server;
mod settings;

posthaste_testkit::publisher_conformance!(posthaste_testkit::broker::BrokerFixture<server::Server>);
