//! Long suites, which plain `./test` leaves to CI.

mod backpressure;
mod failover;
mod network;
mod node;
mod relay;
mod unresponsive;
