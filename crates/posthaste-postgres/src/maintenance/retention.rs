//! The statements of the retention cleanup.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use posthaste::internal::maintenance::{Deleted, Retention};
use posthaste::{Error, RelayId};
use tokio_postgres::types::Type;

use super::warnings::Warnings;
use crate::connection::{Params, Purpose};
use crate::table::value::{self, count, micros};
use crate::table::{Table, statements};
use crate::wake::IdleFlag;

statements! { acquire_lease, purge_keys, purge_inbox, purge_relays }

const OPERATION: &str = "running maintenance";
pub(super) const PURGING: &str = "purging";

pub(crate) struct Deleter {
    table: Arc<Table>,
    sql: Sql,
    idle_flag: Arc<IdleFlag>,
    warnings: Arc<Warnings>,
}

impl Deleter {
    pub(crate) fn new(table: Arc<Table>, idle_flag: Arc<IdleFlag>, warnings: Arc<Warnings>) -> Self {
        Self { sql: Sql::new(table.name()), table, idle_flag, warnings }
    }

    async fn delete_oldest(&self, sql: &str, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        let params: Params<'_> = &[(&micros(older_than), Type::INT8), (&value::limit(limit), Type::INT8)];
        let row = self.table.query_one(Purpose::Other, PURGING, sql, params).await?;
        Ok(Deleted::out_of(count(row.get("expired")), count(row.get("deleted"))))
    }
}

#[async_trait]
impl Retention for Deleter {
    async fn acquire_lease(&self, relay: RelayId, duration: Duration) -> Result<bool, Error> {
        let params: Params<'_> = &[(&relay.0, Type::UUID), (&micros(duration), Type::INT8)];
        Ok(!self.table.query(Purpose::Other, OPERATION, &self.sql.acquire_lease, params).await?.is_empty())
    }

    async fn purge_keys(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.delete_oldest(&self.sql.purge_keys, older_than, limit).await
    }

    async fn purge_inbox(&self, older_than: Duration, limit: usize) -> Result<Deleted, Error> {
        self.delete_oldest(&self.sql.purge_inbox, older_than, limit).await
    }

    async fn purge_relays(&self) -> Result<(), Error> {
        self.table.query(Purpose::Other, OPERATION, &self.sql.purge_relays, &[]).await?;
        self.idle_flag.refresh(OPERATION).await
    }

    async fn log_warnings(&self) -> Result<(), Error> {
        self.warnings.log().await
    }
}
