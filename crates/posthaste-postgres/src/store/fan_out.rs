//! The interface for fan-out.

use std::sync::Arc;

use async_trait::async_trait;
use posthaste::fan_out::{Branch, Branching, Transfer};
use posthaste::internal::backend::branches_keep_history;
use posthaste::internal::history::may_have_caused;
use posthaste::{Error, ErrorKind, RelayInfo};

use super::handle::PostgresStore;
use crate::connection::Purpose;
use crate::ops::stats;
use crate::{fan_out, history};

#[async_trait]
impl Branching for PostgresStore {
    fn branch(&self, destination: &str) -> Result<Branch, Error> {
        let table = fan_out::table_of(&self.offline_name(), destination)?.to_string();
        let store = self.open_branch(&table)?;
        Ok(Branch::with_diagnostics(destination, table, Arc::new(store.clone()), store.waker().clone()))
    }

    async fn register(&self, names: &[String]) -> Result<(), Error> {
        self.jobs().await?.leaser.register(names).await
    }

    async fn relays(&self) -> Result<Vec<RelayInfo>, Error> {
        // The connection for other calls may be busy with a slow count.
        stats::relays(self.table().await?, Purpose::Settle).await
    }

    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error> {
        let table = self.table().await?;
        // A relay checks a branch with an empty move, and must start although that branch needs a repair.
        for (destination, _) in transfer.copies.iter().filter(|(_, records)| !records.is_empty()) {
            self.require_order_in_branch(destination).await?;
        }
        if history::is_kept(table).await? && branches_keep_history(self, transfer).await? {
            match fan_out::transfer(table, transfer, true).await {
                Err(error) if may_have_caused(&error) => table.history.forget(),
                moved => return moved,
            }
        }
        fan_out::transfer(table, transfer, false).await
    }
}

impl PostgresStore {
    /// Fails while a branch's sequence would number new copies too low. The move itself reports a broken branch.
    async fn require_order_in_branch(&self, destination: &str) -> Result<(), Error> {
        let table = fan_out::table_of(&self.offline_name(), destination)?.to_string();
        match self.open_branch(&table)?.jobs().await?.sequence.require_order().await {
            Err(error) if matches!(error.kind(), ErrorKind::NeedsRepair | ErrorKind::Unavailable) => {
                Err(error)
            }
            _ => Ok(()),
        }
    }
}
