//! The libraries that are compared, one file each.

mod awa;
mod bare;
mod cf_gears;
mod graphile_worker;
mod outbox_postgres;
mod posthaste;

use std::pin::Pin;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use clap::ValueEnum;
use posthaste_bench::Ledger;
use serde::Serialize;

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

/// What happens to the rows of handled messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    Kept,
    Deleted,
}

/// The properties of a library.
pub(crate) struct About {
    pub(crate) name: &'static str,
    /// Whether it guarantees that the messages of a key are handled one at a time, in order.
    pub(crate) ordered: bool,
    /// The query that returns true once all messages are finished, if rows are kept; or why they cannot be kept.
    pub(crate) kept: Result<&'static str, &'static str>,
    /// The same if rows are deleted.
    pub(crate) deleted: Result<&'static str, &'static str>,
}

impl About {
    pub(crate) fn done(&self, rows: Rows) -> Result<&'static str, &'static str> {
        match rows {
            Rows::Kept => self.kept,
            Rows::Deleted => self.deleted,
        }
    }
}

/// The name of a library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Name {
    Posthaste,
    CfGears,
    /// With a queue for each key
    GraphileWorker,
    /// Without order
    GraphileWorkerUnordered,
    Awa,
    OutboxPostgres,
    /// No library: plain INSERTs
    Bare,
}

impl Name {
    pub(crate) fn about(self) -> &'static About {
        match self {
            Self::Posthaste => &posthaste::ABOUT,
            Self::CfGears => &cf_gears::ABOUT,
            Self::GraphileWorker => &graphile_worker::ORDERED,
            Self::GraphileWorkerUnordered => &graphile_worker::UNORDERED,
            Self::Awa => &awa::ABOUT,
            Self::OutboxPostgres => &outbox_postgres::ABOUT,
            Self::Bare => &bare::ABOUT,
        }
    }

    /// Creates the library's tables and the producers' connections.
    pub(crate) async fn open(self, url: &str, producers: u32) -> Result<Arc<dyn Peer>> {
        Ok(match self {
            Self::Posthaste => Arc::new(posthaste::Posthaste::open(url, producers).await?),
            Self::CfGears => Arc::new(cf_gears::CfGears::open(url, producers).await?),
            Self::GraphileWorker => Arc::new(graphile_worker::Graphile::open(url, producers, true).await?),
            Self::GraphileWorkerUnordered => {
                Arc::new(graphile_worker::Graphile::open(url, producers, false).await?)
            }
            Self::Awa => Arc::new(awa::Awa::open(url, producers).await?),
            Self::OutboxPostgres => Arc::new(outbox_postgres::OutboxPostgres::open(url, producers).await?),
            Self::Bare => Arc::new(bare::Bare::open(url, producers).await?),
        })
    }
}
