//! Optional indexes, built without blocking writes.

use std::sync::Arc;
use std::time::Duration;

use posthaste::dialect::{PostgresTable, quote};
use posthaste::{Addition, Error, ErrorKind};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::connection::{Purpose, is_direct_to_primary};
use crate::error::Failure;
use crate::table::{Table, statements};

statements! { index_state, index_targets }

pub(super) struct Index {
    pub(super) addition: &'static str,
    /// Appended to the name of the table or partition.
    suffix: &'static str,
    definition: &'static str,
}

pub(super) const INDEXES: [Index; 2] = [
    Index {
        addition: Addition::IDEMPOTENCY_KEY_INDEX,
        suffix: "by_idempotency_key",
        definition: "(idempotency_key) WHERE idempotency_key IS NOT NULL",
    },
    Index {
        addition: Addition::AGGREGATE_INDEX,
        suffix: "by_aggregate",
        definition: "(aggregate_type, aggregate_id, id) WHERE aggregate_id <> ''",
    },
];

const BUILD_TIMEOUT: Duration = Duration::from_hours(24);
const MAX_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Indexes {
    table: Arc<Table>,
    sql: Sql,
}

impl Indexes {
    pub(super) fn new(table: Arc<Table>) -> Self {
        Self { sql: Sql::new(table.name()), table }
    }

    pub(super) async fn is_applied(&self, operation: &str, index: &Index) -> Result<bool, Error> {
        let (table, name) = (self.table.name().to_string(), self.table.name().qualified(index.suffix));
        let params = [(&table as _, Type::TEXT), (&name as _, Type::TEXT)];
        let rows = self.table.query(Purpose::Other, operation, &self.sql.index_state, &params).await?;
        Ok(rows.first().is_some_and(|row| row.get(0)))
    }

    /// Returns `false` if the index already exists and is valid.
    pub(super) async fn apply(&self, index: &Index) -> Result<bool, Error> {
        let added = tokio::time::timeout(BUILD_TIMEOUT, self.add_index(index)).await;
        added.unwrap_or(Err(Failure::TimedOut)).map_err(|failure| {
            failure.into_error(
                &format!("adding {}", index.addition),
                &format!("ownership of {}", self.table.name()),
            )
        })
    }

    async fn add_index(&self, index: &Index) -> Result<bool, Failure> {
        let client = self.table.connections().dedicated().await?;
        if self.index_validity(&client, self.table.name(), index).await? == Some(true) {
            return Ok(false);
        }
        self.lock_additions(&client).await?;
        if self.index_validity(&client, self.table.name(), index).await? == Some(true) {
            return Ok(false);
        }
        let mut attempt = 1;
        loop {
            match self.build_index(&client, index).await {
                Err(Failure::Driver(error)) if attempt < MAX_ATTEMPTS && is_transient(&error) => attempt += 1,
                built => return built.map(|()| true),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Excludes other builders until the connection closes. It is not the migration lock, so services can start
    /// meanwhile.
    async fn lock_additions(&self, client: &Client) -> Result<(), Failure> {
        if !is_direct_to_primary(client).await? {
            let text =
                "building an index needs a direct connection to the primary, not a pooler or a standby";
            return Err(Error::new(ErrorKind::InvalidInput, text).into());
        }
        // A statement that waited for the lock would hold a snapshot, and the running build would deadlock on that.
        let lock =
            format!("SELECT WHERE pg_try_advisory_lock({})", self.table.name().lock_key().wrapping_add(2));
        while client.query_typed(&lock, &[]).await?.is_empty() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    async fn build_index(&self, client: &Client, index: &Index) -> Result<(), Failure> {
        let on = |table: &PostgresTable| {
            format!("{} ON {table} {}", quote(&table.derived(index.suffix)), index.definition)
        };
        // A concurrent build waits for older transactions, but no write waits for it.
        client.batch_execute("SET statement_timeout = 0; SET lock_timeout = 0").await?;
        for row in client
            .query_typed(&self.sql.index_targets, &[(&self.table.name().to_string(), Type::TEXT)])
            .await?
        {
            let table = PostgresTable::new(row.get(0), row.get(1))?;
            match self.index_validity(client, &table, index).await? {
                Some(true) => continue,
                Some(false) => {
                    client
                        .batch_execute(&format!("DROP INDEX CONCURRENTLY {}", table.qualified(index.suffix)))
                        .await?;
                }
                None => {}
            }
            tracing::info!(%table, addition = index.addition, "building an index");
            client.batch_execute(&format!("CREATE INDEX CONCURRENTLY {}", on(&table))).await?;
        }
        if self.index_validity(client, self.table.name(), index).await? != Some(true) {
            // The index of a partitioned table adopts those of its partitions. Writes wait while it requests its lock.
            client
                .batch_execute(&format!("SET lock_timeout = '1s'; CREATE INDEX {}", on(self.table.name())))
                .await?;
        }
        Ok(())
    }

    /// `None` if the index does not exist.
    async fn index_validity(
        &self,
        client: &Client,
        table: &PostgresTable,
        index: &Index,
    ) -> Result<Option<bool>, Failure> {
        let (name, table) = (table.qualified(index.suffix), table.to_string());
        let rows =
            client.query_typed(&self.sql.index_state, &[(&table, Type::TEXT), (&name, Type::TEXT)]).await?;
        Ok(rows.first().map(|row| row.get(0)))
    }
}

/// Whether the build conflicted with another transaction, or a partition was dropped during it.
fn is_transient(error: &tokio_postgres::Error) -> bool {
    matches!(
        error.code(),
        Some(&SqlState::LOCK_NOT_AVAILABLE | &SqlState::T_R_DEADLOCK_DETECTED | &SqlState::UNDEFINED_TABLE)
    )
}
