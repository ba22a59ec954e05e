//! [`Branching`] for SQLite.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::Error;
use posthaste::fan_out::{Branch, Branching, Transfer, destinations_of};

use super::handle::SqliteStore;
use crate::fan_out;
use crate::ops::destinations;

#[async_trait]
impl Branching for SqliteStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(self.jobs.table.name(), destination)?.as_str().to_owned();
        let store = self.open_branch(&table)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker))
    }

    async fn posthaste_existing_branches(&self) -> Result<Option<BTreeSet<String>>, Error> {
        // SQLite ignores the case of a table's name.
        let outbox = self.jobs.table.name().as_str().to_ascii_lowercase();
        let tables = self.run(|jobs, session| fan_out::tables(&jobs.table, session)).await?;
        let registered =
            |owner: String| self.run(move |jobs, session| destinations::names(&jobs.table, session, &owner));
        destinations_of(&outbox, &tables, registered).await.map(Some)
    }

    async fn posthaste_shorten_leases(&self, own_period: Duration) -> Result<(), Error> {
        self.run(move |jobs, session| jobs.leaser.shorten_leases(session, own_period)).await
    }

    async fn register(&self, names: &[String]) -> Result<(), Error> {
        let names = names.to_vec();
        self.run(move |jobs, session| jobs.leaser.register(session, &names)).await
    }

    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error> {
        let transfer = transfer.clone();
        self.run(move |jobs, session| fan_out::transfer(&jobs.table, session, &transfer)).await
    }
}
