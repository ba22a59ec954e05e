//! The fixture that a store provides to the network matrix.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::{Admin, Error, Store};

use crate::FaultProxy;

/// A test outbox on a server, and a store that connects to it through a proxy.
#[async_trait]
pub trait NetworkFixture: Send + Sync + 'static {
    /// Creates an isolated, migrated outbox. `limit` is the store's connection, statement and migration lock timeout.
    /// Returning `None` skips the test.
    async fn new(limit: Duration) -> Option<Self>
    where
        Self: Sized;

    /// The proxy in front of the server.
    fn proxy(&self) -> &FaultProxy;

    /// The store behind the proxy.
    fn store(&self) -> Arc<dyn Store>;

    /// The store's administration interface.
    fn admin(&self) -> Arc<dyn Admin>;

    /// The store's maximum number of connections, including any listener.
    fn connections(&self) -> usize;

    /// The number of sessions that the store has open on the server.
    async fn sessions(&self) -> usize;

    /// Enqueues and commits a message through the proxy, with the fixture's timeout.
    async fn produce(&self) -> Result<(), Error>;

    /// Whether producers wake the store.
    fn is_woken(&self) -> bool;

    /// Enqueues and commits a message directly, notifying an idle relay.
    async fn ring(&self);
}
