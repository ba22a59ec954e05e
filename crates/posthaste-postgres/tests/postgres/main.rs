//! Integration tests of the PostgreSQL store, on real servers.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod additions;
mod backlog;
mod bloat;
mod conformance;
mod cuts;
mod failover;
mod field;
mod held_back;
mod network;
mod partitions;
mod places;
mod relay;
mod roles;
mod server;
mod simulation;
mod stuck;
mod support;
mod trouble;
mod upgrade;
mod upkeep;
mod wake;
