//! What the comparison needs of a library.

use std::pin::Pin;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use posthaste_bench::Ledger;

use crate::message::Message;
use crate::workload::Workload;

/// A library that is set up in its own database.
#[async_trait]
pub(crate) trait Peer: Send + Sync {
    /// Enqueues a message in its own transaction, as a service would.
    async fn enqueue(&self, message: Message) -> Result<()>;

    /// Enqueues messages in order. This is not timed.
    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()>;

    /// Starts the consumers, whose handlers record each message in the ledger.
    async fn consume(&self, ledger: Arc<Ledger>, workload: Workload) -> Result<Stop>;
}

/// A future that stops the consumers.
pub(crate) type Stop = Pin<Box<dyn Future<Output = Result<()>> + Send>>;
