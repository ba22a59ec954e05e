//! Tests against `nats-server`. Each starts its own.
#![allow(clippy::unwrap_used, reason = "all of it is tests")]

mod acknowledgements;
mod check;
mod failures;
mod interest;
mod security;
mod server;
mod settings;
mod topology;

posthaste_testkit::publisher_conformance!(posthaste_testkit::broker::BrokerFixture<server::Server>);
