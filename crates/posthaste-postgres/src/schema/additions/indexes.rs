//! Optional indexes, built without blocking writes (ADR 0040).

use std::time::Duration;

use posthaste::dialect::{PostgresTable, quote};
use posthaste::{Addition, Error, ErrorKind};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::connection::direct::is_direct_to_primary;
use crate::connection::session::Purpose;
use crate::error::Failure;
use crate::store::handle::Inner;

struct Index {
    addition: &'static str,
    /// Appended to the name of the table or partition.
    suffix: &'static str,
    definition: &'static str,
}

const INDEXES: [Index; 2] = [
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
const ATTEMPTS: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Inner {
    pub(crate) async fn additions(&self) -> Result<Vec<Addition>, Error> {
        let mut additions = Vec::new();
        for index in &INDEXES {
            let (table, name) = (self.table.to_string(), self.table.qualified(index.suffix));
            let params = [(&table as _, Type::TEXT), (&name as _, Type::TEXT)];
            let rows =
                self.run(Purpose::Other, "listing schema additions", &self.sql.index_state, &params).await?;
            additions.push(Addition::new(index.addition, rows.first().is_some_and(|row| row.get(0))));
        }
        additions.push(self.enqueue_function().await?);
        additions.push(self.relay_health().await?);
        Ok(additions)
    }

    pub(crate) async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        let index = INDEXES.iter().find(|index| index.addition == name);
        let others = [Addition::ENQUEUE_FUNCTION, Addition::RELAY_HEALTH];
        let offered = [INDEXES.map(|index| index.addition), others].concat();
        if !offered.contains(&name) {
            return Err(Addition::unknown(name, &offered));
        }
        if !self.pending_migrations().await?.is_empty() {
            return Err(Error::new(
                ErrorKind::NotMigrated,
                "migrations are pending; run `posthaste migrate`",
            ));
        }
        if name == Addition::RELAY_HEALTH {
            return self.add_relay_health().await;
        }
        let Some(index) = index else { return self.add_enqueue_function().await };
        let added = tokio::time::timeout(BUILD_TIMEOUT, self.add_index(index)).await;
        added.unwrap_or(Err(Failure::TimedOut)).map_err(|failure| {
            failure.into_error(&format!("adding {name}"), &format!("ownership of {}", self.table))
        })
    }

    async fn add_index(&self, index: &Index) -> Result<bool, Failure> {
        let client = self.connections.start().await?;
        if self.index_validity(&client, &self.table, index).await? == Some(true) {
            return Ok(false);
        }
        self.lock_additions(&client).await?;
        if self.index_validity(&client, &self.table, index).await? == Some(true) {
            return Ok(false);
        }
        let mut attempt = 1;
        loop {
            match self.build_index(&client, index).await {
                Err(Failure::Driver(error)) if attempt < ATTEMPTS && is_transient(&error) => attempt += 1,
                built => return built.map(|()| true),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Excludes other builders until the connection closes. It is not the migration lock, so services can start meanwhile.
    async fn lock_additions(&self, client: &Client) -> Result<(), Failure> {
        if !is_direct_to_primary(client).await? {
            let text =
                "building an index needs a direct connection to the primary, not a pooler or a standby";
            return Err(Error::new(ErrorKind::InvalidInput, text).into());
        }
        // A statement that waited for the lock would hold a snapshot, and the running build would deadlock on that.
        let lock = format!("SELECT WHERE pg_try_advisory_lock({})", self.table.lock_key().wrapping_add(2));
        while client.query_typed(&lock, &[]).await?.is_empty() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    async fn build_index(&self, client: &Client, index: &Index) -> Result<(), Failure> {
        let on = |table: &PostgresTable| {
            format!("{} ON {table} {}", quote(&table.derived(index.suffix)), index.definition)
        };
        // A concurrent build waits for older transactions, but no write waits for it.
        client.batch_execute("SET statement_timeout = 0; SET lock_timeout = 0").await?;
        for row in
            client.query_typed(&self.sql.index_targets, &[(&self.table.to_string(), Type::TEXT)]).await?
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
        if self.index_validity(client, &self.table, index).await? != Some(true) {
            // The index of a partitioned table adopts those of its partitions. Writes queue behind its lock request.
            client
                .batch_execute(&format!("SET lock_timeout = '1s'; CREATE INDEX {}", on(&self.table)))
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

/// Whether the build lost against another transaction, or a partition was dropped during it.
fn is_transient(error: &tokio_postgres::Error) -> bool {
    matches!(
        error.code(),
        Some(&SqlState::LOCK_NOT_AVAILABLE | &SqlState::T_R_DEADLOCK_DETECTED | &SqlState::UNDEFINED_TABLE)
    )
}
