//! The conformance suite for [`Store`](posthaste::Store) and [`Admin`](posthaste::Admin).
//!
//! [`store_conformance!`](crate::store_conformance) runs each test with a new fixture. The tests are public functions
//! that take the fixture, so they can also be called individually.
#![allow(missing_docs, clippy::missing_panics_doc, reason = "a behaviour is named after what it asserts")]

pub mod admin;
pub mod blocked;
pub mod content;
pub mod destinations;
pub mod due_runs;
pub mod enqueue;
pub mod fence;
pub mod fetch;
pub mod firm;
mod fixture;
pub mod held_back;
pub mod lease;
mod memory;
pub mod mend;
pub mod order;
pub mod pausing;
pub mod per_key;
pub mod read;
pub mod repair;
pub mod reports;
pub mod schema;
pub mod search;
pub mod settle;
pub mod stats;
mod suite;
mod support;
pub mod together;
pub mod upkeep;

pub use fixture::{FixtureTransaction, Payloads, StoreFixture};
pub use memory::MemoryFixture;
#[doc(hidden)]
pub use suite::run;
