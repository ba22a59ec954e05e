//! PostgreSQL: opening the store, and the producer's transaction.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::dialect::postgres_error;
use posthaste::{Error, ErrorKind, Migration, Outbox, Rules};
use posthaste_postgres::{Partition, PartitionPlan, PostgresOptions, PostgresStore};
use tokio_postgres::{IsolationLevel, Transaction};

use super::extras::{CleanupOutcome, CleanupRequest, Extras, PartitionOutcome, PartitionRequest};
use super::handle::Database;
use super::producer::{Chunk, Driver, Inputs, Producer, Tally, is_message_error, redacted_failure};
use super::settings::{Period, Settings};
use crate::failure::Failure;

/// The timeout of one producer statement, which may wait for another producer of the same idempotency key.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The client waits a little longer than the server.
const DRIVER: Driver =
    Driver { timeout: STATEMENT_TIMEOUT.saturating_add(Duration::from_secs(1)), classify: postgres_error };
/// The payload bytes per chunk.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;

pub(super) fn open(url: &str, table: &str, settings: &Settings) -> Result<Database, Failure> {
    let (schema, listen) = (&settings.schema, &settings.listen);
    let mut options = PostgresOptions::new(url).table(table).wake(!listen.no_listen);
    options.listen_url = listen.url().map(str::to_owned);
    options.partition = schema.partition.map(partition);
    options.wake_trigger = schema.wake_trigger;
    options.lanes = schema.lanes.unwrap_or(options.lanes);
    options.connect_timeout = settings.limit_timeout(options.connect_timeout);
    options.statement_timeout = settings.limit_timeout(options.statement_timeout);
    let store = Arc::new(PostgresStore::new(options)?);
    Ok(Database::new(store.clone(), Some(store)))
}

fn partition(period: Period) -> Partition {
    match period {
        Period::Day => Partition::Day,
        Period::Month => Partition::Month,
    }
}

#[async_trait]
impl Extras for PostgresStore {
    async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error> {
        self.migrate_inbox().await
    }

    async fn changes_to_adopt(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    async fn partitioned_by(&self) -> Result<Option<Period>, Error> {
        Ok(self.partitioned_by().await?.map(|period| match period {
            Partition::Day => Period::Day,
            Partition::Month => Period::Month,
        }))
    }

    async fn maintain_partitions(&self, request: &PartitionRequest) -> Result<PartitionOutcome, Error> {
        if request.lock_name.is_some() {
            let text = "--lock-name is for MySQL; on PostgreSQL the lock is derived from the table name";
            return Err(Error::new(ErrorKind::InvalidInput, text));
        }
        if request.allow_blocking {
            let text = "--allow-blocking is for MySQL; remove it";
            return Err(Error::new(ErrorKind::InvalidInput, text));
        }
        let mut plan = PartitionPlan::new(partition(request.period)).include_dead(request.include_dead);
        plan.lookahead = request.lookahead.unwrap_or(plan.lookahead);
        plan.retention = request.retention.map_or(plan.retention, |retention| retention.0);
        let report = self.maintain_partitions(&plan).await?;
        Ok(PartitionOutcome {
            created: report.created,
            dropped: report.dropped,
            kept: report.kept,
            postponed: report.postponed,
        })
    }

    fn repeatable_sql(&self, migration: &Migration) -> String {
        self.repeatable_sql(migration)
    }

    fn relay_health_script(&self) -> String {
        self.relay_health_sql()
    }

    fn enqueue_function_script(&self) -> String {
        self.enqueue_function_sql()
    }

    fn is_listening(&self) -> Option<bool> {
        Some(self.is_listening())
    }

    async fn clean_up(&self, _work: &CleanupRequest) -> Result<CleanupOutcome, Error> {
        let text = "cleanup is for MySQL; on PostgreSQL `posthaste purge` and a relay's --retain delete old messages";
        Err(Error::new(ErrorKind::InvalidInput, text))
    }
}

#[async_trait]
impl Producer for PostgresStore {
    async fn enqueue_all(
        &self,
        inputs: &mut Inputs<'_>,
        rules: &Rules,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let mut client = self.client().await?;
        let outbox = self.outbox().with_rules(rules.clone());
        let begin = client.build_transaction().isolation_level(IsolationLevel::ReadCommitted);
        let mut tx = DRIVER.call(begin.start()).await?;
        let millis = STATEMENT_TIMEOUT.as_millis();
        let limits = format!(
            "SET LOCAL statement_timeout = {millis}; SET LOCAL lock_timeout = {millis}; \
             SET LOCAL idle_in_transaction_session_timeout = {millis}"
        );
        DRIVER.call(tx.batch_execute(&limits)).await?;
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
    let savepoint = DRIVER.call(tx.transaction()).await?;
    let Err(error) = outbox.enqueue_all(&savepoint, &chunk.messages).await else {
        tally.enqueued += chunk.messages.len();
        return DRIVER.call(savepoint.commit()).await;
    };
    let can_identify = is_message_error(&error) || error.kind() == ErrorKind::Database;
    if !can_identify || savepoint.rollback().await.is_err() {
        return Err(redacted_failure(&error));
    }
    for (message, line) in chunk.messages.iter().zip(&chunk.lines) {
        tally.record(outbox.enqueue(&*tx, message).await, *line)?;
    }
    Ok(())
}
