//! A temporary schema on PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::tokio_postgres_0_7::Prepared;
use posthaste::{Admin, Message, Outbox};
use posthaste_connect::pool::PasswordProvider;
use posthaste_postgres::{PostgresOptions, PostgresStore};
use tokio::time::{Instant, sleep};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, IsolationLevel, Statement};

use super::{AdminStore, Backend, Batches, Count, Counters, HistoryRows, OpenTransaction, Table};
use crate::latency::micros;
use crate::server_cpu::{cpu_with_children, parent_of};
use crate::{Error, Load, Partition, Writer};

/// How long to wait for table statistics, which sessions report with a delay.
const STATISTICS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long dropping the schema waits for connections that are being closed.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Waits up to a second for the sessions that began after this one to end, which makes them report their statistics. It is
/// one transaction however long it waits. Before PostgreSQL 15, statistics can be 500 ms old, so it also waits for that.
const AWAIT_DISCONNECTS: &str = "
    DO $$ BEGIN
        FOR attempt IN 1..100 LOOP
            EXIT WHEN NOT EXISTS (
                SELECT FROM pg_stat_activity AS other, pg_stat_activity AS own
                WHERE own.pid = pg_backend_pid() AND other.backend_start > own.backend_start
                    AND other.datid = own.datid AND other.usesysid = own.usesysid);
            PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
        END LOOP;
        IF to_regproc('pg_stat_force_next_flush') IS NOT NULL THEN PERFORM pg_stat_force_next_flush();
        ELSE PERFORM pg_sleep(0.6);
        END IF;
    END $$";
const WAL_BYTES: &str = "SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::bigint";
const TRANSACTIONS: &str =
    "SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = current_database()";
const NO_TIMEOUTS: &str = "SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0";

pub(crate) struct PostgresBackend {
    name: String,
    options: PostgresOptions,
    relay_options: PostgresOptions,
    unprepared: bool,
    outbox: Outbox,
    client: Client,
    /// The postmaster's process id, if it runs on this machine.
    server: Option<u32>,
    has_pg_stat_statements: bool,
}

impl PostgresBackend {
    pub(crate) async fn create(
        url: &str,
        relay_url: &str,
        password: Option<&PasswordProvider>,
        name: &str,
        load: &Load,
    ) -> Result<Self, Error> {
        let mut options = PostgresOptions::new(without_schema(url)).table(format!("{name}.outbox"));
        options.password = password.cloned();
        options.partition = load.partition.map(|partition| match partition {
            Partition::Day => posthaste_postgres::Partition::Day,
            Partition::Month => posthaste_postgres::Partition::Month,
        });
        let mut relay_options = options.clone();
        relay_options.url = without_schema(relay_url);
        let store = PostgresStore::new(options.clone())?;
        let client = store.client().await?;
        let sql =
            "SELECT pg_backend_pid() AS pid, to_regclass('pg_stat_statements') IS NOT NULL AS has_statistics";
        let row = client.query_one(sql, &[]).await.map_err(Error::query)?;
        let backend = Self {
            name: name.to_owned(),
            options,
            relay_options,
            unprepared: load.unprepared,
            outbox: store.outbox(),
            client,
            server: u32::try_from(row.get::<_, i32>("pid")).ok().and_then(parent_of),
            has_pg_stat_statements: row.get("has_statistics"),
        };
        backend.execute(NO_TIMEOUTS).await?;
        backend.execute("CREATE SCHEMA {schema}").await?;
        Ok(backend)
    }

    async fn connect(&self) -> Result<Client, Error> {
        Ok(PostgresStore::new(self.options.clone())?.client().await?)
    }

    fn qualify(&self, sql: &str) -> String {
        sql.replace("{schema}", &self.name)
    }

    async fn execute(&self, sql: &str) -> Result<(), Error> {
        self.client.batch_execute(&self.qualify(sql)).await.map_err(Error::query)
    }

    /// Runs a query that returns one row of `bigint` columns.
    async fn numbers<const N: usize>(&self, sql: &str) -> Result<[Option<u64>; N], Error> {
        let row = self.client.query_one(&self.qualify(sql), &[]).await.map_err(Error::query)?;
        Ok(std::array::from_fn(|column| u64::try_from(row.get::<_, Option<i64>>(column)?).ok()))
    }

    /// The number of executed statements that match a condition on `pg_stat_statements`.
    async fn statements(&self, condition: &str) -> Option<u64> {
        if !self.has_pg_stat_statements {
            return None;
        }
        // The query fails if the extension's library is not preloaded.
        let sql = format!("SELECT sum(calls)::bigint FROM pg_stat_statements WHERE {condition}");
        self.numbers(&sql).await.ok().and_then(|[calls]| calls)
    }

    async fn dead_rows(&self, rows_written: u64) -> Result<Option<u64>, Error> {
        let sql = "SELECT sum(n_tup_ins + n_tup_upd + n_tup_del)::bigint, sum(n_tup_upd + n_tup_del)::bigint \
                   FROM pg_stat_all_tables WHERE schemaname = '{schema}'";
        let deadline = Instant::now() + STATISTICS_TIMEOUT;
        loop {
            let [written, dead] = self.numbers(sql).await?;
            if written.unwrap_or(0) >= rows_written || Instant::now() > deadline {
                return Ok(dead);
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

pub(crate) async fn connect(url: &str, password: Option<&PasswordProvider>) -> Result<Client, Error> {
    let mut options = PostgresOptions::new(without_schema(url));
    options.password = password.cloned();
    Ok(PostgresStore::new(options)?.client().await?)
}

/// Removes the `schema` parameter, which would conflict with the temporary schema.
fn without_schema(url: &str) -> String {
    let Some((base, parameters)) = url.split_once('?') else { return url.to_owned() };
    let others: Vec<_> = parameters.split('&').filter(|one| !one.starts_with("schema=")).collect();
    if others.is_empty() { base.to_owned() } else { format!("{base}?{}", others.join("&")) }
}

#[async_trait]
impl Backend for PostgresBackend {
    async fn version(&self) -> Result<String, Error> {
        let row = self.client.query_one("SHOW server_version", &[]).await.map_err(Error::query)?;
        Ok(format!("PostgreSQL {}", row.get::<_, &str>(0).split_whitespace().next().unwrap_or_default()))
    }

    async fn create_tables(&self) -> Result<(), Error> {
        PostgresStore::new(self.options.clone().additions(&[]))?.migrate().await?;
        self.execute(
            "CREATE TABLE {schema}.bare (id uuid NOT NULL PRIMARY KEY, event_type text NOT NULL, \
             aggregate_type text NOT NULL, aggregate_id text NOT NULL, payload bytea, content_type text, \
             created_at timestamptz NOT NULL DEFAULT statement_timestamp())",
        )
        .await
    }

    fn store(&self) -> Result<Arc<dyn AdminStore>, Error> {
        Ok(Arc::new(PostgresStore::new(self.relay_options.clone())?))
    }

    async fn writer(&self, table: Table) -> Result<Box<dyn Writer>, Error> {
        let client = self.connect().await?;
        let insert = match table {
            Table::Outbox if self.unprepared => Insert::Outbox(None),
            Table::Outbox => Insert::Outbox(Some(Prepared::new(&client, &self.outbox).await?)),
            Table::Bare => {
                let sql = "INSERT INTO {schema}.bare (id, event_type, aggregate_type, aggregate_id, payload, content_type) \
                           VALUES ($1, $2, $3, $4, $5, $6)";
                Insert::Bare(client.prepare(&self.qualify(sql)).await.map_err(Error::query)?)
            }
        };
        Ok(Box::new(PostgresWriter { client, outbox: self.outbox.clone(), insert }))
    }

    async fn clear(&self) -> Result<(), Error> {
        self.execute("TRUNCATE {schema}.outbox, {schema}.bare").await
    }

    async fn truncate(&self, table: &str) -> Result<(), Error> {
        self.execute(&format!("TRUNCATE {{schema}}.{table}")).await
    }

    async fn insert_history(&self, rows: &HistoryRows) -> Result<(), Error> {
        self.execute(&rows.fill(include_str!("history/postgres.sql"))).await
    }

    async fn analyze(&self, checkpoint: bool) -> Result<(), Error> {
        self.execute("VACUUM ANALYZE {schema}.outbox").await?;
        if checkpoint {
            // The user may lack the privilege.
            let _ = self.execute("CHECKPOINT").await;
        }
        Ok(())
    }

    async fn mark(&self, rows: u32, delete: bool) -> Result<u64, Error> {
        let change = if delete {
            "DELETE FROM {schema}.outbox"
        } else {
            "UPDATE {schema}.outbox SET status = 1, processed_at = now()"
        };
        let pending = "SELECT id FROM {schema}.outbox WHERE status = 0 AND next_attempt_at IS NULL";
        let sql = self.qualify(&format!("{change} WHERE id IN ({pending} LIMIT {rows})"));
        self.client.execute(&sql, &[]).await.map_err(Error::query)
    }

    async fn count(&self) -> Result<Count, Error> {
        let sql = "SELECT count(*) FILTER (WHERE status = 0), count(*) FILTER (WHERE status = 1) FROM {schema}.outbox";
        let [pending, processed] = self.numbers(sql).await?.map(Option::unwrap_or_default);
        Ok(Count { pending, processed })
    }

    async fn counters(&self, rows_written: u64) -> Result<Counters, Error> {
        let dead_rows = self.dead_rows(rows_written).await?;
        let [log_bytes, transactions] = self.numbers(&format!("{WAL_BYTES}, ({TRANSACTIONS})")).await?;
        let statements = self.statements("query LIKE '%{schema}%'").await;
        let cpu_micros = self.server_cpu();
        Ok(Counters { cpu_micros, log_bytes, statements, transactions, dead_rows, binlog_bytes: None })
    }

    fn server_cpu(&self) -> Option<u64> {
        cpu_with_children(self.server?, "postgres").map(micros)
    }

    async fn activity(&self) -> Result<Counters, Error> {
        let condition = "dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
                         AND query !~ 'pg_stat_statements|pg_wal_lsn_diff'";
        let ([log_bytes], statements) = (self.numbers(WAL_BYTES).await?, self.statements(condition).await);
        Ok(Counters { log_bytes, statements, ..Counters::default() })
    }

    async fn transactions(&self) -> Result<Option<u64>, Error> {
        self.execute(AWAIT_DISCONNECTS).await?;
        self.numbers(TRANSACTIONS).await.map(|[transactions]| transactions)
    }

    async fn open_transaction(&self, batches: Batches<'_>) -> Result<OpenTransaction, Error> {
        let mut client = self.connect().await?;
        client.batch_execute(NO_TIMEOUTS).await.map_err(Error::query)?;
        let tx = client.build_transaction().isolation_level(IsolationLevel::RepeatableRead).start().await;
        let tx = tx.map_err(Error::query)?;
        // Assigns a transaction id, as any write would.
        tx.batch_execute("SELECT pg_current_xact_id()").await.map_err(Error::query)?;
        for batch in batches {
            self.outbox.enqueue_all(&tx, &batch).await.map(drop)?;
        }
        // The transaction has to outlive this borrow of the connection.
        std::mem::forget(tx);
        Ok(Box::new(client))
    }

    async fn remove(&self) -> Result<(), Error> {
        let sql = self.qualify(
            "SET lock_timeout = '1s'; SET client_min_messages = warning; SET statement_timeout = 0; \
             DROP SCHEMA IF EXISTS {schema} CASCADE",
        );
        let deadline = Instant::now() + REMOVE_TIMEOUT;
        loop {
            match self.client.batch_execute(&sql).await {
                // Another session still holds a lock.
                Err(error) if error.as_db_error().is_some() && Instant::now() < deadline => {}
                result => return result.map_err(Error::query),
            }
        }
    }
}

struct PostgresWriter {
    client: Client,
    outbox: Outbox,
    insert: Insert,
}

enum Insert {
    Outbox(Option<Prepared>),
    Bare(Statement),
}

#[async_trait]
impl Writer for PostgresWriter {
    async fn write(&mut self, messages: &[Message]) -> Result<(), Error> {
        let tx = self.client.transaction().await.map_err(Error::query)?;
        match (&self.insert, messages) {
            (Insert::Outbox(Some(prepared)), [message]) => {
                self.outbox.enqueue(prepared.on(&tx), message).await.map(drop)?;
            }
            (Insert::Outbox(None), [message]) => self.outbox.enqueue(&tx, message).await.map(drop)?,
            (Insert::Outbox(_), _) => self.outbox.enqueue_all(&tx, messages).await.map(drop)?,
            (Insert::Bare(statement), _) => {
                for message in messages {
                    let id = message.id();
                    let values: [&(dyn ToSql + Sync); 6] = [
                        id.as_uuid(),
                        &message.event_type(),
                        &message.aggregate_type(),
                        &message.aggregate_id(),
                        &message.payload_bytes().map(AsRef::<[u8]>::as_ref),
                        &message.content_type_str(),
                    ];
                    tx.execute(statement, &values).await.map_err(Error::query)?;
                }
            }
        }
        tx.commit().await.map_err(Error::query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_schema_parameter_is_removed() {
        let cases = [
            ("postgres://h/d", "postgres://h/d"),
            ("postgres://h/d?schema=x", "postgres://h/d"),
            ("postgres://h/d?schema=x&sslmode=disable", "postgres://h/d?sslmode=disable"),
        ];
        for (url, expected) in cases {
            assert_eq!(without_schema(url), expected);
        }
    }
}
