//! The relay: reads committed messages, publishes them in order per key, and settles the outcomes.
//!
//! `engine` makes the decisions and `driver` performs the I/O, for the outbox or for one of its branches. `blueprint`
//! builds these parts, `copier` fills the branches, and `runner` runs them. The other modules are the public interface.

mod blueprint;
mod builder;
mod capacity;
mod config;
mod copier;
mod destination;
mod driver;
mod engine;
mod events;
mod group;
mod handle;
mod rate_limit;
mod routing;
mod runner;
mod settings;
mod snapshot;

pub use self::builder::{Relay, RelayBuilder};
pub use self::destination::Destination;
pub use self::events::{Event, Observer, ReleaseReason, Released};
pub use self::group::RelayGroup;
pub use self::handle::RelayHandle;
pub use self::settings::{DeadPolicy, Retain};
pub use self::snapshot::{DestinationSnapshot, DestinationState, Snapshot, Summary};
