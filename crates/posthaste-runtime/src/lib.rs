//! Runs the relays of one or many Posthaste outboxes, with the metrics and health checks of `posthaste relay`.
//!
//! The shipped Prometheus alerts and Grafana dashboard work with its `/metrics`.
//!
//! ```
//! use std::sync::Arc;
//! use posthaste::{BoxError, Handlers, MemoryStore};
//! use posthaste_runtime::Runtime;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), BoxError> {
//! # let store = Arc::new(MemoryStore::new(4));
//! # let shutdown = async {};
//! # let handlers = Handlers::new(());
//! let runtime = Runtime::recommended().outbox("outbox", store, move |relay| relay.publisher(handlers.clone())).build()?;
//! let app: axum::Router = axum::Router::new().merge(runtime.router()); // serve it with your other routes
//! runtime.run_until(shutdown).await?;
//! # Ok(()) }
//! ```
#![allow(missing_docs, reason = "for the hidden items; the public ones are in `embedded`")]

mod catalog;
#[warn(missing_docs)]
mod embedded;
mod endpoints;
mod health;
mod incidents;
mod metrics;
mod monitor;
mod outbox;
mod pattern;
mod source;
mod stop;
mod supervisor;

pub use self::embedded::{Runtime, RuntimeBuilder};

/// What the command-line tool uses. It is not public API, and may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::catalog::{Catalog, Match};
    pub use crate::health::Scope;
    pub use crate::incidents::{IncidentJson, UnsettledJson};
    pub use crate::monitor::Monitor;
    pub use crate::outbox::default_idle_poll;
    pub use crate::pattern::{Pattern, catalog_filters};
    pub use crate::source::{Failure, Opened, Options, Source, Until};
    pub use crate::stop::Stop;
    pub use crate::supervisor::{DISCOVERY_INTERVAL, Report, supervise};
}
