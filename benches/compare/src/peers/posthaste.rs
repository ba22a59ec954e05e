//! Posthaste, enqueueing through sqlx. The relay has its own store, as in another process.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use posthaste::{Admin, Outbox, PublishError, Publisher, PublisherProperties, Record, Relay, Retain};
use posthaste_bench::Ledger;
use posthaste_postgres::{PostgresOptions, PostgresStore};
use sqlx::PgPool;

use crate::about::{About, Rows};
use crate::database::pool;
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ABOUT: About = About {
    name: "Posthaste",
    ordered: true,
    kept: Ok("SELECT NOT EXISTS (SELECT FROM outbox WHERE status = 0)"),
    deleted: Ok("SELECT NOT EXISTS (SELECT FROM outbox)"),
};

pub(super) struct Posthaste {
    pool: PgPool,
    options: PostgresOptions,
    outbox: Outbox,
}

impl Posthaste {
    pub(super) async fn open(url: &str, producers: u32) -> Result<Self> {
        let options = PostgresOptions::new(url);
        let store = PostgresStore::new(options.clone())?;
        store.migrate().await?;
        Ok(Self { pool: pool(url, producers).await?, options, outbox: store.outbox() })
    }
}

fn convert(message: &Message) -> Result<posthaste::Message> {
    Ok(posthaste::Message::new("compared").aggregate("key", message.key()).json(message)?)
}

#[async_trait]
impl Peer for Posthaste {
    async fn enqueue(&self, message: Message) -> Result<()> {
        let mut tx = self.pool.begin().await?;
        self.outbox.enqueue(&mut tx, &convert(&message)?).await?;
        Ok(tx.commit().await?)
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        let converted: Vec<_> = messages.iter().map(convert).collect::<Result<_>>()?;
        let mut tx = self.pool.begin().await?;
        self.outbox.enqueue_all(&mut tx, &converted).await?;
        Ok(tx.commit().await?)
    }

    async fn consume(&self, ledger: Arc<Ledger>, workload: Workload) -> Result<Stop> {
        let relay = Relay::recommended(Arc::new(PostgresStore::new(self.options.clone())?))
            .publisher(Handler(ledger))
            .max_in_flight(256)
            .retain(if workload.rows(&ABOUT) == Rows::Deleted {
                Retain::DeleteOnSettle
            } else {
                Retain::Forever
            })
            .build()?;
        let handle = relay.handle();
        let running = tokio::spawn(relay.run_until(std::future::pending()));
        Ok(Box::pin(async move {
            handle.stop();
            running.await??;
            Ok(())
        }))
    }
}

struct Handler(Arc<Ledger>);

#[async_trait]
impl Publisher for Handler {
    async fn publish(&self, record: Arc<Record>) -> Result<(), PublishError> {
        let message = Message::parse(record.payload.as_deref().unwrap_or_default())
            .map_err(|error| PublishError::rejected("invalid payload").with_source(error))?;
        self.0.record_delivery(message.n);
        Ok(())
    }

    fn properties(&self) -> PublisherProperties {
        PublisherProperties::server()
    }
}
