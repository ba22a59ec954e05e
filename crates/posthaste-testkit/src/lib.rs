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
//!
//! Without the default feature `suites`, the crate contains only the proxy.

#[cfg(all(unix, feature = "suites"))]
pub mod broker;
#[cfg(feature = "suites")]
mod clock;
#[cfg(feature = "suites")]
mod damage;
#[cfg(feature = "suites")]
pub mod doubles;
#[cfg(feature = "suites")]
mod host;
#[cfg(feature = "suites")]
mod invariants;
#[cfg(all(unix, feature = "suites"))]
pub mod network;
#[cfg(unix)]
mod proxy;
#[cfg(feature = "suites")]
pub mod publisher;
#[cfg(feature = "suites")]
mod run;
#[cfg(feature = "suites")]
mod shared;
#[cfg(feature = "suites")]
pub mod simulation;
#[cfg(feature = "suites")]
pub mod store;

#[cfg(feature = "suites")]
pub use clock::VirtualClock;
#[cfg(feature = "suites")]
pub use damage::{damaged, damaged_text};
#[cfg(feature = "suites")]
pub use doubles::{Call, End, Gate, PublishLog, RecordingPublisher, ScriptedPublisher, Step};
#[cfg(feature = "suites")]
pub use host::{avoid_midnight, reserve_port};
#[cfg(feature = "suites")]
pub use invariants::{Disorder, InvariantChecker, Violations};
#[cfg(unix)]
pub use proxy::{Fault, FaultProxy};
#[cfg(feature = "suites")]
pub use publisher::{
    Arrival, Capabilities, MemoryDestination, MemoryDestinationFixture, Outage, PublisherFixture, record,
};
#[cfg(feature = "suites")]
pub use store::{FixtureTransaction, MemoryFixture, Payloads, StoreFixture};
