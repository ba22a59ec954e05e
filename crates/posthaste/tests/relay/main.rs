//! How the relay behaves, one named test for every behaviour, on a store in memory and virtual time.

mod bounds;
mod bursts;
mod crash_recovery;
mod dead;
mod degraded;
mod delays;
mod destinations;
mod destinations_away;
mod ending;
mod errors;
mod failures;
mod fairness;
mod hooks;
mod idle;
mod late_commits;
mod leases;
mod levels;
mod pausing;
mod ready;
mod shared_table;
mod snapshot;
mod starting;
mod store_trouble;
mod support;
mod survivors;
mod upkeep;
