//! The interface for fan-out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::fan_out::{Branch, Branching, Transfer};
use posthaste::internal::schema::ALL_VERSIONS;
use posthaste::{Error, Migration, RelayInfo};

use super::handle::PostgresStore;
use crate::connection::Purpose;
use crate::fan_out;
use crate::ops::stats;
use crate::schema::additions;

#[async_trait]
impl Branching for PostgresStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(&self.offline_name(), destination)?.to_string();
        let store = self.open_branch(&table)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker().clone()))
    }

    async fn posthaste_existing_branches(&self) -> Result<Option<BTreeSet<String>>, Error> {
        fan_out::existing(self.table().await?).await.map(Some)
    }

    async fn posthaste_migrate_branch(
        &self,
        destination: &str,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Migration>, Error> {
        let outbox = self.table().await?.name();
        let branch_table = fan_out::table_of(outbox, destination)?.to_string();
        let branch = self.open_branch(&branch_table)?;

        let jobs = branch.jobs().await?;
        let applied = jobs.schema.migrate_inheriting(&ALL_VERSIONS, Some(outbox), notes).await?;
        additions::apply_defaults(&jobs.table, jobs.lock).await?;
        Ok(applied)
    }

    async fn posthaste_shorten_leases(&self, own_period: Duration) -> Result<(), Error> {
        self.jobs().await?.leaser.shorten_leases(own_period).await
    }

    async fn posthaste_log_warnings(&self) {
        if let Ok(jobs) = self.jobs().await {
            jobs.warnings.log_once().await;
        }
    }

    async fn register(&self, names: &[String]) -> Result<(), Error> {
        self.jobs().await?.leaser.register(names).await
    }

    async fn relays(&self) -> Result<Vec<RelayInfo>, Error> {
        // The connection for other calls may be busy with a slow count.
        stats::relays(self.table().await?, Purpose::Settle).await
    }

    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error> {
        fan_out::transfer(self.table().await?, transfer).await
    }
}
