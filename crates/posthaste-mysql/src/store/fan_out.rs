//! The interface for fan-out.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::Error;
use posthaste::fan_out::{Branch, Branching, Transfer};
use posthaste::internal::backend::branches_keep_history;
use posthaste::internal::history::may_have_caused;

use crate::connection::Purpose;
use crate::ops::stats;
use crate::store::handle::MySqlStore;
use crate::{fan_out, history};

#[async_trait]
impl Branching for MySqlStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(&self.0.table, destination)?.qualified("");
        let store = self.open_branch(destination)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker().clone()))
    }

    async fn register(&self, names: &[String]) -> Result<(), Error> {
        self.0.leaser.register(names).await
    }

    async fn relays(&self) -> Result<Vec<posthaste::RelayInfo>, Error> {
        // The connection for other calls may be busy with a slow count.
        stats::relays(&self.0.table, Purpose::Settle).await
    }

    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error> {
        let table = &self.0.table;
        if history::is_kept(table).await? && branches_keep_history(self, transfer).await? {
            match fan_out::transfer(table, transfer, true).await {
                Err(error) if may_have_caused(&error) => table.history.forget(),
                moved => return moved,
            }
        }
        fan_out::transfer(table, transfer, false).await
    }
}
