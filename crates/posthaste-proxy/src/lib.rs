//! A TCP proxy that injects network faults and latency, for Posthaste's tests and benchmarks.
//!
//! **Audience:** Posthaste's own crates. Store and publisher authors use it through `posthaste-testkit`.

mod connection;
mod fault;
mod listener;
#[cfg(test)]
mod tests;
mod timer;

pub use fault::Fault;
pub use listener::FaultProxy;
