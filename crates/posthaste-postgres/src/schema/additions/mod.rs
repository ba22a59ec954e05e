//! Optional schema objects, which relays do not need: two indexes, the enqueue function and the column for relay
//! reports.

pub(crate) mod enqueue_function;
mod indexes;
pub(crate) mod relay_health;

use std::sync::Arc;

use posthaste::dialect::checks::Routine;
use posthaste::{Addition, Error, ErrorKind};
use tokio_postgres::Client;

use self::enqueue_function::EnqueueFunction;
use self::indexes::{INDEXES, Indexes};
use self::relay_health::RelayHealth;
use super::lock::MigrationLock;
use super::migrator::Schema;
use crate::error::Failure;
use crate::table::Table;

const LISTING: &str = "listing schema additions";

pub(crate) struct Additions {
    schema: Arc<Schema>,
    indexes: Indexes,
    enqueue_function: EnqueueFunction,
    relay_health: RelayHealth,
}

impl Additions {
    pub(crate) fn new(table: Arc<Table>, schema: Arc<Schema>, lock: MigrationLock) -> Self {
        Self {
            schema,
            indexes: Indexes::new(table.clone()),
            enqueue_function: EnqueueFunction::new(table.clone(), lock),
            relay_health: RelayHealth::new(table),
        }
    }

    pub(crate) async fn list(&self) -> Result<Vec<Addition>, Error> {
        let mut additions = Vec::new();
        for index in &INDEXES {
            additions.push(Addition::new(index.addition, self.indexes.is_applied(LISTING, index).await?));
        }
        additions.push(Addition::new(
            Addition::ENQUEUE_FUNCTION,
            self.enqueue_function.is_applied(LISTING).await?,
        ));
        additions.push(Addition::new(Addition::RELAY_HEALTH, self.relay_health.is_applied(LISTING).await?));
        Ok(additions)
    }

    /// Returns `false` if the addition was already applied.
    pub(crate) async fn apply(&self, name: &str) -> Result<bool, Error> {
        let others = [Addition::ENQUEUE_FUNCTION, Addition::RELAY_HEALTH];
        let offered = [INDEXES.map(|index| index.addition), others].concat();
        if !offered.contains(&name) {
            return Err(Addition::unknown(name, &offered));
        }
        if !self.schema.pending_migrations().await?.is_empty() {
            return Err(Error::new(
                ErrorKind::NotMigrated,
                "migrations are pending; run `posthaste migrate`",
            ));
        }
        match INDEXES.iter().find(|index| index.addition == name) {
            Some(index) => self.indexes.apply(index).await,
            None if name == Addition::RELAY_HEALTH => self.apply_relay_health().await?,
            None => self.enqueue_function.apply().await,
        }
    }

    /// Applies the additions that follow every migration. If the server rejects one, that is only logged.
    pub(crate) async fn apply_defaults(&self) -> Result<(), Error> {
        match self.enqueue_function.apply().await {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "the enqueue function was not installed; only SQL producers use it");
            }
        }
        if let Err(error) = self.apply_relay_health().await? {
            tracing::warn!(%error, "relay-health was not added; relays work without it");
        }
        Ok(())
    }

    /// Takes no lock if the column exists. See [`RelayHealth::add_column`] for the two errors.
    async fn apply_relay_health(&self) -> Result<Result<bool, Error>, Error> {
        if self.relay_health.is_applied(LISTING).await? {
            return Ok(Ok(false));
        }
        Ok(self.relay_health.add_column().await?.map(|()| true))
    }

    pub(crate) async fn enqueue_function_state(&self, client: &Client) -> Result<Routine, Failure> {
        self.enqueue_function.state(client).await
    }
}
