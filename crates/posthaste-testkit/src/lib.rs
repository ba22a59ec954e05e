//! Conformance suites and test doubles for Posthaste.
//!
//! This crate is mainly for people who write a store or a publisher. Applications need only its test doubles.
//!
//! # Testing a store or publisher
//!
//! - [`store_conformance!`] tests a store through a [`StoreFixture`]. [`MemoryFixture`] is the reference, and [`store`]
//!   has a glossary of the terms in the test names.
//! - [`branching_conformance!`] tests a store's support for fan-out, with the same fixture.
//! - [`publisher_conformance!`] tests a publisher through a [`PublisherFixture`]. [`MemoryDestination`] is the
//!   reference.
//! - [`FaultProxy`] injects TCP faults, and [`network_matrix!`] runs every store operation through it.
//! - [`damaged`] mutates valid input to fuzz parsers.
//! - [`simulation`] runs several relays under faults on virtual time. [`store_simulation!`] runs its workloads on a
//!   real database.
//!
//! # Testing an application
//!
//! Use these with [`posthaste::MemoryStore`] or with a real store:
//!
//! - [`MemoryDestination`] replaces a broker. It keeps the published records, and can simulate outages and rejections.
//! - [`ScriptedPublisher`] fails, hangs or panics on chosen publishes, and a [`Gate`] blocks them until it is opened.
//! - [`RecordingPublisher`] logs the calls to your own publisher, so that a test can wait for them without sleeping.
//! - [`InvariantChecker`] finds lost, duplicated and reordered messages.
//! - [`VirtualClock`] is a wall clock that follows Tokio's paused time.

#[cfg(unix)]
pub mod broker;
mod clock;
mod damage;
pub mod doubles;
#[doc(hidden)]
pub mod helpers;
mod host;
mod invariants;
#[cfg(unix)]
pub mod network;
pub mod publisher;
mod requests;
mod run;
mod shared;
pub mod simulation;
pub mod store;
mod wait;

pub use clock::VirtualClock;
pub use damage::{damaged, damaged_text};
pub use doubles::{Call, End, Gate, PublishLog, RecordingPublisher, ScriptedPublisher, Step};
pub use host::{avoid_midnight, reserve_port};
pub use invariants::{Disorder, InvariantChecker, Violations};
pub use posthaste_proxy::{Fault, FaultProxy};
pub use publisher::{
    Arrival, Capabilities, MemoryDestination, MemoryDestinationFixture, Outage, PublisherFixture, record,
};
pub use store::{FixtureTransaction, MemoryFixture, Payloads, StoreFixture};
