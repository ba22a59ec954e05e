//! Conformance suites and test doubles for Posthaste.
//!
//! - [`store_conformance!`] tests a store through a [`StoreFixture`]. [`MemoryFixture`] is the reference.
//! - [`publisher_conformance!`] tests a publisher through a [`PublisherFixture`]. [`MemoryDestination`] is the
//!   reference.
//! - [`ScriptedPublisher`], [`RecordingPublisher`] and [`Gate`] control and observe publishes without sleeping.
//! - [`InvariantChecker`] verifies the delivery guarantees.
//! - [`FaultProxy`] injects TCP faults, and [`network_matrix!`] runs every store operation through it.
//! - [`damaged`] mutates valid input to fuzz parsers.
//! - [`simulation`] runs several relays under faults on virtual time. [`store_simulation!`] runs its workloads on a
//!   real database.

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
