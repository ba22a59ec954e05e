//! The libraries that are compared, one file each.

mod awa;
mod bare;
mod cf_gears;
mod graphile_worker;
mod outbox_postgres;
mod posthaste;

use std::sync::Arc;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use crate::about::About;
use crate::peer::Peer;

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
