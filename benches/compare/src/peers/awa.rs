//! awa, on its default storage. Jobs are claimed in the order of their key, but several of one key run at the same time.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use awa::model::InsertParams;
use awa::{
    Client, InsertOpts, JobArgs, JobResult, PartitionedQueue, QueueConfig, insert_many, insert_with,
    migrations,
};
use posthaste_bench::Ledger;
use sqlx_0_8::PgPool;

use crate::about::About;
use crate::database::pool_0_8;
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ABOUT: About = About {
    name: "awa 0.6",
    ordered: false,
    kept: Ok("SELECT NOT EXISTS (SELECT FROM awa.jobs WHERE state IN ('available', 'running'))"),
    deleted: Err("deletes rows only after a retention period"),
};

/// Connections of the workers.
const CONNECTIONS: u32 = 20;

pub(super) struct Awa {
    producers: PgPool,
    workers: PgPool,
    queue: PartitionedQueue,
}

impl Awa {
    pub(super) async fn open(url: &str, producers: u32) -> Result<Self> {
        let (producers, workers) = (pool_0_8(url, producers).await?, pool_0_8(url, CONNECTIONS).await?);
        migrations::run(&workers).await?;
        let peer = Self { producers, workers, queue: PartitionedQueue::new("compared", 4)? };
        // The first workers switch to the current storage, if nothing was enqueued before.
        peer.consume(Arc::new(Ledger::new(0)), Workload::Enqueue).await?.await?;
        Ok(peer)
    }

    fn options(&self, message: &Message) -> InsertOpts {
        self.queue.route_opts_by_key(InsertOpts::default(), message.key().to_string())
    }
}

impl JobArgs for Message {
    fn kind() -> &'static str {
        "compared"
    }
}

#[async_trait]
impl Peer for Awa {
    async fn enqueue(&self, message: Message) -> Result<()> {
        let mut tx = self.producers.begin().await?;
        insert_with(&mut *tx, &message, self.options(&message)).await?;
        Ok(tx.commit().await?)
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        let job = |message: &Message| {
            let (kind, opts) = (Message::kind().to_owned(), self.options(message));
            Ok(InsertParams { kind, args: message.to_args()?, opts })
        };
        let jobs: Vec<_> = messages.iter().map(job).collect::<Result<_>>()?;
        insert_many(&self.producers, &jobs).await?;
        Ok(())
    }

    async fn consume(&self, ledger: Arc<Ledger>, _: Workload) -> Result<Stop> {
        // A per-job deadline would disable its fast path.
        let config = QueueConfig {
            max_workers: 128,
            poll_interval: Duration::from_millis(50),
            deadline_duration: Duration::ZERO,
            ..QueueConfig::default()
        };
        let client = Client::builder(self.workers.clone())
            .partitioned_queue(&self.queue, config)
            .register::<Message, _, _>(move |message, _| {
                ledger.record_delivery(message.n);
                async { Ok(JobResult::Completed) }
            })
            .build()?;
        client.start().await?;
        Ok(Box::pin(async move {
            client.shutdown(Duration::from_secs(10)).await;
            Ok(())
        }))
    }
}
