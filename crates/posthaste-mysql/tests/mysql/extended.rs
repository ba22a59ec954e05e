//! Long suites, which plain `./test` leaves to CI.

mod additions;
mod adoption;
mod backfill;
mod backlog;
mod cost;
mod dedicated_server;
mod drain;
mod freeze;
mod large_backlog;
mod locking;
mod network;
mod partitions;
mod sequence;
mod simulation;
