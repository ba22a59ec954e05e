//! Integration tests of the PostgreSQL store, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod additions;
mod backlog;
mod bloat;
mod conformance;
mod credentials;
mod ctid_cache;
mod disconnects;
mod errors;
mod failover;
mod maintenance;
mod network;
mod partitions;
mod pitfalls;
mod pool;
mod relay;
mod roles;
mod scheduled;
mod server;
mod simulation;
mod support;
mod timeouts;
mod upgrade;
mod wake;
