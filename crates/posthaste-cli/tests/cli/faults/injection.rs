//! Kills, freezes and disconnects real relay processes on every database. Counts losses, published rollbacks,
//! duplicates and order violations, and compares them with the guarantees.
//!
//! `./test full extended` runs a subset, and `./test --faults` runs everything (docs/reliability.md).

mod broker;
mod cell;
mod crash_matrix;
mod fan_out;
mod outage;
mod producer;
mod relays;
mod report;
mod soak;
mod stores;
