//! The conformance suite for [`Publisher`](posthaste::Publisher).
//!
//! [`publisher_conformance!`](crate::publisher_conformance) runs each test with a new fixture. The tests are public
//! functions that take the fixture, so they can also be called individually.
#![allow(missing_docs, clippy::missing_panics_doc, reason = "each test is named after what it asserts")]

pub mod batches;
pub mod delivery;
pub mod failure;
mod fixture;
mod memory;
pub mod partial_failure;
mod restart;
mod suite;
mod support;

pub use fixture::{Arrival, Capabilities, Outage, PublisherFixture};
pub use memory::{MemoryDestination, MemoryDestinationFixture};
pub use restart::survives_restart;
#[doc(hidden)]
pub use suite::{run, timeout_for};
pub use support::record;
