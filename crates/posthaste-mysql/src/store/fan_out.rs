//! The interface for fan-out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::fan_out::{Branch, Branching, Transfer};
use posthaste::internal::schema::ALL_VERSIONS;
use posthaste::{Error, Migration};

use crate::connection::Purpose;
use crate::fan_out;
use crate::ops::stats;
use crate::schema::relay_health;
use crate::store::handle::MySqlStore;

#[async_trait]
impl Branching for MySqlStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(&self.0.table, destination)?.qualified("");
        let store = self.open_branch(destination)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker().clone()))
    }

    async fn posthaste_existing_branches(&self) -> Result<Option<BTreeSet<String>>, Error> {
        fan_out::existing(&self.0.table).await.map(Some)
    }

    async fn posthaste_migrate_branch(
        &self,
        destination: &str,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Migration>, Error> {
        let jobs = self.open_branch(destination)?.0;
        let applied = jobs.schema.migrate_inheriting(&ALL_VERSIONS, Some(&self.0.table), notes).await?;
        relay_health::add_or_warn(&jobs.table, &jobs.catalog, jobs.options.migration_timeout).await;
        Ok(applied)
    }

    async fn posthaste_shorten_leases(&self, own_period: Duration) -> Result<(), Error> {
        self.0.leaser.shorten_leases(own_period).await
    }

    async fn posthaste_log_warnings(&self) {
        self.0.warnings.log_once().await;
    }

    async fn register(&self, names: &[String]) -> Result<(), Error> {
        self.0.leaser.register(names).await
    }

    async fn relays(&self) -> Result<Vec<posthaste::RelayInfo>, Error> {
        // The connection for other calls may be busy with a slow count.
        stats::relays(&self.0.table, Purpose::Settle).await
    }

    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error> {
        fan_out::transfer(&self.0.table, transfer).await
    }
}
