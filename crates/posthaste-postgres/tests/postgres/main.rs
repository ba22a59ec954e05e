//! Integration tests of the PostgreSQL store, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod conformance;
mod credentials;
mod ctid_cache;
mod errors;
mod extended;
mod maintenance;
mod pitfalls;
mod pool;
mod relay;
mod roles;
mod scheduled;
mod support;
mod upgrade;
mod wake;
