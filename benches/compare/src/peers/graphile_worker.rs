//! graphile_worker, set up as in its own benchmark: jobs are fetched and completed in batches. One named queue per key
//! provides ordering; without queues it is faster but unordered.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use graphile_worker::{
    IntoTaskHandlerResult, JobSpec, LocalQueueConfig, RawJobSpec, TaskHandler, WorkerContext, WorkerOptions,
    WorkerUtils,
};
use posthaste_bench::Ledger;
use sqlx::PgPool;

use crate::about::About;
use crate::database::pool;
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ORDERED: About = About { name: "graphile_worker 0.14", ordered: true, ..UNORDERED };
pub(super) const UNORDERED: About = About {
    name: "graphile_worker 0.14, no queues",
    ordered: false,
    kept: Err("always deletes rows"),
    deleted: Ok("SELECT NOT EXISTS (SELECT FROM graphile_worker._private_jobs)"),
};

const SCHEMA: &str = "graphile_worker";
/// Connections of the worker.
const CONNECTIONS: u32 = 20;

pub(super) struct Graphile {
    producers: PgPool,
    workers: PgPool,
    utils: WorkerUtils,
    ordered: bool,
}

impl Graphile {
    pub(super) async fn open(url: &str, producers: u32, ordered: bool) -> Result<Self> {
        let (producers, workers) = (pool(url, producers).await?, pool(url, CONNECTIONS).await?);
        let utils = WorkerUtils::new(workers.clone(), SCHEMA);
        utils.migrate().await?;
        Ok(Self { producers, workers, utils, ordered })
    }

    fn spec(&self, message: &Message) -> JobSpec {
        let spec = JobSpec::builder();
        if self.ordered { spec.queue_name(message.key().to_string()).build() } else { spec.build() }
    }
}

#[async_trait]
impl Peer for Graphile {
    async fn enqueue(&self, message: Message) -> Result<()> {
        let spec = self.spec(&message);
        let mut tx = self.producers.begin().await?;
        self.utils.clone().with_executor(&mut tx).add_job(message, spec).await?;
        Ok(tx.commit().await?)
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        let job = |message: Message| {
            let (identifier, spec) = (Message::IDENTIFIER.to_owned(), self.spec(&message));
            Ok(RawJobSpec { identifier, spec, payload: serde_json::to_value(message)? })
        };
        let jobs: Vec<_> = messages.into_iter().map(job).collect::<Result<_>>()?;
        self.utils.add_raw_jobs(&jobs).await?;
        Ok(())
    }

    async fn consume(&self, ledger: Arc<Ledger>, workload: Workload) -> Result<Stop> {
        let worker = WorkerOptions::default()
            .pg_pool(self.workers.clone())
            .schema(SCHEMA)
            .concurrency(500)
            .poll_interval(Duration::from_millis(5))
            .complete_job_batch_delay(Duration::from_millis(5))
            .add_extension(ledger)
            .define_job::<Message>();
        // At a low rate, a race in its local queue can stop fetching for five minutes. Named queues do not trigger the race,
        // and are faster with the local queue.
        let is_local = self.ordered || workload.is_backlog();
        let local_queue = LocalQueueConfig::default().with_size(5_000);
        let worker = if is_local { worker.local_queue(local_queue) } else { worker };
        let worker = Arc::new(worker.init().await?);
        let running = tokio::spawn({
            let worker = worker.clone();
            async move { worker.run().await }
        });
        Ok(Box::pin(async move {
            worker.request_shutdown();
            running.await??;
            Ok(())
        }))
    }
}

impl TaskHandler for Message {
    const IDENTIFIER: &'static str = "compared";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        let ledger = context.get_ext::<Arc<Ledger>>().ok_or("no ledger")?;
        ledger.record_delivery(self.n);
        Ok::<_, &str>(())
    }
}
