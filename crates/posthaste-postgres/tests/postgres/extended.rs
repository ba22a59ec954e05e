//! Long suites, which plain `./test` leaves to CI.

mod additions;
mod backlog;
mod bloat;
mod disconnects;
mod failover;
mod network;
mod partitions;
mod server;
mod simulation;
mod timeouts;
