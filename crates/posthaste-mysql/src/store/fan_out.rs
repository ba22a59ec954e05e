//! The interface for fan-out.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use posthaste::Error;
use posthaste::fan_out::{Branch, Branching, Transfer};

use crate::connection::Purpose;
use crate::fan_out;
use crate::ops::stats;
use crate::options::{MySqlOptions, Payload};
use crate::store::handle::MySqlStore;

#[async_trait]
impl Branching for MySqlStore {
    /// A branch stores payloads as bytes, so that it changes none. It is in this store's pool.
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let jobs = &self.0;
        let table = fan_out::table_of(&jobs.table, destination)?.qualified("");
        let store = Self(jobs.branches.get(&table, || {
            let options = MySqlOptions { partition: None, payload: Payload::Binary, ..jobs.options.clone() }
                .table(&table);
            jobs.table.connections.start_sharing();
            Ok(Self::in_pool(options, &jobs.pool)?.0)
        })?);
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker().clone()))
    }

    async fn posthaste_existing_branches(&self) -> Result<Option<BTreeSet<String>>, Error> {
        fan_out::existing(&self.0.table).await.map(Some)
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
