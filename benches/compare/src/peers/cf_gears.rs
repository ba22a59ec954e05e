//! The outbox of cf-gears-toolkit-db, set up as in its own benchmark. It orders messages within 64 partitions, and
//! therefore per key. A sequencer moves enqueued messages to a second table, which processors read with a cursor.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use posthaste_bench::Ledger;
use toolkit_db::migration_runner::run_migrations_for_testing;
use toolkit_db::outbox::{
    Batch, HandlerResult, LeasedHandler, Outbox, OutboxHandle, OutboxProfile, Partitions, Record, Records,
    WorkerTuning, in_transaction, outbox_migrations,
};
use toolkit_db::{ConnectOpts, Db, connect_db};

use crate::about::{About, Rows};
use crate::message::Message;
use crate::peer::{Peer, Stop};
use crate::workload::Workload;

pub(super) const ABOUT: About = About {
    name: "cf-gears-toolkit-db 0.17",
    ordered: true,
    kept: Ok("SELECT NOT EXISTS (SELECT FROM toolkit_outbox_incoming) AND NOT EXISTS ( \
              SELECT FROM toolkit_outbox_outgoing JOIN toolkit_outbox_processor USING (partition_id) \
              WHERE seq > processed_seq)"),
    deleted: Ok("SELECT NOT EXISTS (SELECT FROM toolkit_outbox_body)"),
};

const QUEUE: &str = "compared";
const PARTITIONS: u16 = 64;
const TYPE: &str = "application/json";
/// Its workers' connections, by the formula of its benchmark.
const CONNECTIONS: u32 = 23;

pub(super) struct CfGears {
    db: Db,
    /// The producer handle, which wakes the workers that created it. Only running workers can create one, so `open` starts
    /// and stops some.
    outbox: Mutex<Arc<Outbox>>,
}

impl CfGears {
    pub(super) async fn open(url: &str, producers: u32) -> Result<Self> {
        let connections = Some(producers + CONNECTIONS);
        let options =
            ConnectOpts { min_conns: connections, max_conns: connections, ..ConnectOpts::default() };
        let db = connect_db(url, ConnectOpts { test_before_acquire: false, ..options }).await?;
        run_migrations_for_testing(&db, outbox_migrations()).await?;
        let handle = start(&db, Arc::new(Ledger::new(0)), Rows::Kept).await?;
        let outbox = Mutex::new(handle.outbox().clone());
        handle.stop().await;
        Ok(Self { db, outbox })
    }

    fn outbox(&self) -> Arc<Outbox> {
        self.outbox.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

async fn start(db: &Db, ledger: Arc<Ledger>, rows: Rows) -> Result<OutboxHandle> {
    // By default it deletes once an hour.
    let every = Duration::from_millis(if rows == Rows::Deleted { 100 } else { 3_600_000 });
    let vacuum = WorkerTuning::vacuum().idle_interval(every);
    let builder = Outbox::builder(db.clone())
        .profile(OutboxProfile::high_throughput())
        .vacuum_tuning(vacuum)
        .processors(8)
        .maintenance(2, 1);
    Ok(builder.queue(QUEUE, Partitions::of(PARTITIONS)).leased(Handler(ledger)).start().await?)
}

fn partition(message: &Message) -> u32 {
    (message.key() % u64::from(PARTITIONS)) as u32
}

#[async_trait]
impl Peer for CfGears {
    async fn enqueue(&self, message: Message) -> Result<()> {
        let outbox = self.outbox();
        in_transaction(&self.db, |tx| {
            Box::pin(async move {
                let payload = serde_json::to_vec(&message)?;
                let record = Record::to(QUEUE, partition(&message)).payload(payload, TYPE).build()?;
                anyhow::Ok(((), outbox.enqueue(tx, record).await?))
            })
        })
        .await
    }

    async fn enqueue_all(&self, messages: Vec<Message>) -> Result<()> {
        let outbox = self.outbox();
        in_transaction(&self.db, |tx| {
            Box::pin(async move {
                let mut records = Records::to(QUEUE).payload_type(TYPE);
                for message in &messages {
                    records = records.push(partition(message), serde_json::to_vec(message)?);
                }
                anyhow::Ok(((), outbox.enqueue_batch(tx, records.build()?).await?))
            })
        })
        .await
    }

    async fn consume(&self, ledger: Arc<Ledger>, workload: Workload) -> Result<Stop> {
        let handle = start(&self.db, ledger, workload.rows(&ABOUT)).await?;
        *self.outbox.lock().unwrap_or_else(PoisonError::into_inner) = handle.outbox().clone();
        Ok(Box::pin(async move {
            handle.stop().await;
            Ok(())
        }))
    }
}

struct Handler(Arc<Ledger>);

#[async_trait]
impl LeasedHandler for Handler {
    async fn handle(&self, batch: &mut Batch<'_>) -> HandlerResult {
        while let Some(message) = batch.next_msg() {
            match Message::parse(&message.payload) {
                Ok(message) => self.0.record_delivery(message.n),
                Err(error) => return HandlerResult::Reject { reason: error.to_string() },
            }
            batch.ack();
        }
        HandlerResult::Success
    }
}
