//! Tests that run again in the full build, because the destinations in the binary affect them.

mod completions;
mod config;
mod destinations;
mod misconfiguration;
mod ops;
