//! MySQL and MariaDB: opening the store, and the producer's transaction.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use mysql_async::{IsolationLevel, Transaction, TxOpts};
use posthaste::dialect::mysql_error;
use posthaste::{Error, Migration, Outbox, Rules};
use posthaste_mysql::{Cleanup, MySqlOptions, MySqlStore, Partition, PartitionPlan, Payload};
use tokio::time::{Instant, sleep};

use super::extras::{CleanupOutcome, CleanupRequest, Extras, PartitionOutcome, PartitionRequest};
use super::handle::Database;
use super::producer::{Chunk, Driver, Inputs, Producer, Tally, is_message_error, redacted_failure};
use super::settings::{Layout, Period, Settings};
use crate::failure::Failure;

/// The timeout is long because a call may wait for another producer of the same idempotency key.
const DRIVER: Driver = Driver { timeout: Duration::from_secs(60), classify: mysql_error };
/// The payload bytes per chunk.
const CHUNK_BYTES: usize = 1024 * 1024;

pub(super) fn open(url: &str, table: &str, settings: &Settings) -> Result<Database, Failure> {
    let schema = &settings.schema;
    let mut options = MySqlOptions::new(url).table(table);
    options.partition = schema.partition.map(partition);
    options.lanes = schema.lanes.unwrap_or(options.lanes);
    options.payload = match schema.payload {
        Some(Layout::Binary) => Payload::Binary,
        Some(Layout::Json) | None => Payload::Json,
    };
    options.connect_timeout = settings.limit_timeout(options.connect_timeout);
    options.statement_timeout = settings.limit_timeout(options.statement_timeout);
    let store = Arc::new(MySqlStore::new(options)?);
    Ok(Database::new(store.clone(), Some(store)))
}

fn partition(period: Period) -> Partition {
    match period {
        Period::Day => Partition::Day,
        Period::Month => Partition::Month,
    }
}

#[async_trait]
impl Extras for MySqlStore {
    async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error> {
        self.migrate_inbox().await
    }

    async fn changes_to_adopt(&self) -> Result<Vec<String>, Error> {
        self.changes_to_adopt().await
    }

    async fn partitioned_by(&self) -> Result<Option<Period>, Error> {
        Ok(self.partitioned_by().await?.map(|period| match period {
            Partition::Day => Period::Day,
            Partition::Month => Period::Month,
        }))
    }

    async fn maintain_partitions(&self, request: &PartitionRequest) -> Result<PartitionOutcome, Error> {
        let mut plan = PartitionPlan::new(partition(request.period));
        plan.lookahead = request.lookahead.unwrap_or(plan.lookahead);
        plan.retention = request.retention.map_or(plan.retention, |retention| retention.0);
        plan.lock_name = request.lock_name.clone();
        plan.allow_blocking = request.allow_blocking;
        // Wait for another maintainer: its plan may differ from this one.
        let deadline = Instant::now() + Duration::from_mins(1);
        let mut report = self.maintain_partitions(&plan).await?;
        while !report.ours && Instant::now() < deadline {
            sleep(Duration::from_millis(200)).await;
            report = self.maintain_partitions(&plan).await?;
        }
        let mut postponed = report.postponed;
        if !report.ours {
            postponed.push("everything".to_owned());
        }
        Ok(PartitionOutcome {
            created: report.created,
            dropped: report.dropped,
            kept: report.kept,
            postponed,
        })
    }

    fn relay_health_script(&self) -> String {
        self.relay_health_sql()
    }

    fn enqueue_function_script(&self) -> String {
        format!("DELIMITER //\n{} //\nDELIMITER ;\n", self.enqueue_procedure_sql())
    }

    async fn rewrites_payloads(&self) -> Result<bool, Error> {
        self.rewrites_payloads().await
    }

    fn is_listening(&self) -> Option<bool> {
        None
    }

    async fn clean_up(&self, request: &CleanupRequest) -> Result<CleanupOutcome, Error> {
        let mut cleanup =
            Cleanup::new(request.retention).limit(request.limit).include_dead(request.include_dead);
        cleanup.lock_name = request.lock_name.clone();
        let (report, locked) = self.clean_up_counting_locked(&cleanup).await?;
        Ok(CleanupOutcome {
            lock_acquired: report.ours,
            processed: report.processed,
            dead: report.dead,
            locked: locked as u64,
        })
    }
}

#[async_trait]
impl Producer for MySqlStore {
    async fn enqueue_all(
        &self,
        inputs: &mut Inputs<'_>,
        rules: &Rules,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let outbox = self.outbox().with_rules(rules.clone());
        let mut conn = self.client().await?;
        let mut options = TxOpts::default();
        options.with_isolation_level(IsolationLevel::ReadCommitted);
        let mut tx = DRIVER.call(conn.start_transaction(options)).await?;
        while let Some(chunk) = Chunk::take(inputs, CHUNK_BYTES)? {
            enqueue_chunk(&chunk, &outbox, &mut tx, tally).await?;
        }
        DRIVER.commit(tx.commit()).await
    }
}

async fn enqueue_chunk(
    chunk: &Chunk,
    outbox: &Outbox,
    tx: &mut Transaction<'_>,
    tally: &mut Tally,
) -> Result<(), Failure> {
    match DRIVER.with_timeout(outbox.enqueue_all(&mut *tx, &chunk.messages)).await.flatten() {
        Ok(receipts) => tally.enqueued += receipts.len(),
        Err(error) if is_message_error(&error) => {
            for (message, line) in chunk.messages.iter().zip(&chunk.lines) {
                tally
                    .record(DRIVER.with_timeout(outbox.enqueue(&mut *tx, message)).await.flatten(), *line)?;
            }
        }
        Err(error) => return Err(redacted_failure(&error)),
    }
    Ok(())
}
