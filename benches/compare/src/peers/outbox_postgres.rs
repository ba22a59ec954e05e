//! outbox-core with outbox-postgres. It publishes one message after another, but has no order.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use outbox_core::prelude::{
    Event, NoIdempotency, OutboxConfig, OutboxError, OutboxManagerBuilder, OutboxService, Transport,
};
use outbox_postgres::{PostgresOutbox, PostgresWriter};
use posthaste_bench::Ledger;
use sqlx_0_8::PgPool;
use tokio::sync::watch;

use crate::about::About;
use crate::database::pool_0_8;
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ABOUT: About = About {
    name: "outbox-postgres 0.3",
    ordered: false,
    kept: Ok("SELECT NOT EXISTS (SELECT FROM outbox_events WHERE status <> 'Sent')"),
    deleted: Err("deletes rows after a day at the earliest"),
};

/// Connections of the manager.
const CONNECTIONS: u32 = 4;

pub(super) struct OutboxPostgres {
    producers: PgPool,
    manager: PgPool,
    config: Arc<OutboxConfig<Message>>,
    service: OutboxService<PostgresWriter, NoIdempotency, Message>,
}

impl OutboxPostgres {
    pub(super) async fn open(url: &str, producers: u32) -> Result<Self> {
        let (producers, manager) = (pool_0_8(url, producers).await?, pool_0_8(url, CONNECTIONS).await?);
        sqlx_0_8::raw_sql(include_str!("outbox_postgres.sql")).execute(&manager).await?;
        let mut config = OutboxConfig::default();
        config.batch_size = 1_000;
        let config = Arc::new(config);
        let service = OutboxService::new(Arc::new(PostgresWriter), config.clone());
        Ok(Self { producers, manager, config, service })
    }
}

#[async_trait]
impl Peer for OutboxPostgres {
    async fn enqueue(&self, message: Message) -> Result<()> {
        self.enqueue_all(vec![message]).await
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        let mut tx = self.producers.begin().await?;
        for message in messages {
            self.service.add_event("compared", message, None, &mut *tx).await?;
        }
        Ok(tx.commit().await?)
    }

    async fn consume(&self, ledger: Arc<Ledger>, _: Workload) -> Result<Stop> {
        let (stop, stopped) = watch::channel(false);
        let manager = OutboxManagerBuilder::new()
            .storage(Arc::new(PostgresOutbox::new(self.manager.clone(), self.config.clone())))
            .publisher(Arc::new(Handler(ledger)))
            .config(self.config.clone())
            .shutdown_rx(stopped)
            .build()?;
        let running = tokio::spawn(manager.run());
        Ok(Box::pin(async move {
            stop.send(true)?;
            running.await??;
            Ok(())
        }))
    }
}

struct Handler(Arc<Ledger>);

#[async_trait]
impl Transport<Message> for Handler {
    async fn publish(&self, event: Event<Message>) -> Result<(), OutboxError> {
        self.0.record_delivery(event.payload.as_value().n);
        Ok(())
    }
}
