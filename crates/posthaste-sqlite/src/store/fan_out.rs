//! [`Branching`] for SQLite.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::Error;
use posthaste::fan_out::{Branch, Branching, Transfer};

use super::handle::SqliteStore;
use crate::fan_out;

#[async_trait]
impl Branching for SqliteStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(self.jobs.table.name(), destination)?.as_str().to_owned();
        let store = self.open_branch(&table)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker))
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
