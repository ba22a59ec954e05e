//! A plain table: the baseline for enqueueing.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use posthaste_bench::Ledger;
use sqlx::PgPool;

use crate::about::About;
use crate::database::pool;
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ABOUT: About = About {
    name: "bare INSERT",
    ordered: true,
    kept: Err("has no consumers"),
    deleted: Err("has no consumers"),
};

pub(super) struct Bare {
    pool: PgPool,
}

impl Bare {
    pub(super) async fn open(url: &str, producers: u32) -> Result<Self> {
        let pool = pool(url, producers).await?;
        let table = "CREATE TABLE bare (id bigint PRIMARY KEY, key text NOT NULL, payload bytea NOT NULL)";
        sqlx::raw_sql(table).execute(&pool).await?;
        Ok(Self { pool })
    }
}

#[async_trait]
impl Peer for Bare {
    async fn enqueue(&self, message: Message) -> Result<()> {
        let mut tx = self.pool.begin().await?;
        sqlx::query("INSERT INTO bare (id, key, payload) VALUES ($1, $2, $3)")
            .bind(message.n.cast_signed())
            .bind(message.key().to_string())
            .bind(serde_json::to_vec(&message)?)
            .execute(&mut *tx)
            .await?;
        Ok(tx.commit().await?)
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        for message in messages {
            self.enqueue(message).await?;
        }
        Ok(())
    }

    /// Reads the rows back, so that the inserts are checked too.
    async fn consume(&self, ledger: Arc<Ledger>, _: Workload) -> Result<Stop> {
        let ids: Vec<i64> =
            sqlx::query_scalar("SELECT id FROM bare ORDER BY id").fetch_all(&self.pool).await?;
        ids.into_iter().for_each(|id| ledger.record_delivery(id.cast_unsigned()));
        Ok(Box::pin(async { Ok(()) }))
    }
}
