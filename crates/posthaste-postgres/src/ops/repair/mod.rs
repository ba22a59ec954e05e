//! Changes batches of messages for an operator. Each change wakes the relays in this process.

use std::sync::Arc;
use std::time::Duration;

use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};
use posthaste::{Error, Waker};
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::{Params, Purpose};
use crate::table::value::{count, micros, stored_lane};
use crate::table::{Table, statements};

statements! { change_state, redrive, discard, purge_dead, delete_processed, end_backoff }

pub(crate) struct Repairer {
    table: Arc<Table>,
    sql: Sql,
    waker: Waker,
}

impl Repairer {
    pub(crate) fn new(table: Arc<Table>, waker: Waker) -> Self {
        Self { sql: Sql::new(table.name()), table, waker }
    }

    pub(crate) async fn repair(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let (ids, lanes): (Vec<_>, Vec<_>) =
            targets.iter().map(|target| (*target.id.as_uuid(), stored_lane(target.lane))).unzip();
        self.apply("changing messages", action, &ids, &lanes).await
    }

    /// Locks the lanes and applies an action to the messages. Returns the number changed.
    pub(super) async fn apply(
        &self,
        operation: &str,
        action: Action,
        ids: &[Uuid],
        lanes: &[i16],
    ) -> Result<u64, Error> {
        let name = action.as_str();
        let params: Params<'_> = &[
            (&ids, Type::UUID_ARRAY),
            (&lanes, Type::INT2_ARRAY),
            (&name, Type::TEXT),
            (&CANCELLED, Type::TEXT),
        ];
        let (sql, params) = match action {
            Action::Cancel | Action::Retry | Action::Replay => (&self.sql.change_state, params),
            Action::Redrive => (&self.sql.redrive, &params[..2]),
            Action::Discard => (&self.sql.discard, &params[..2]),
            Action::Purge => (&self.sql.delete_processed, &params[..1]),
            _ => return Err(unsupported(name)),
        };
        self.change(operation, sql, params).await
    }

    /// Discards those of the dead letters that are older than `older_than`, and skips locked ones.
    pub(super) async fn purge_dead(
        &self,
        operation: &str,
        ids: &[Uuid],
        lanes: &[i16],
        older_than: Duration,
    ) -> Result<u64, Error> {
        let params: Params<'_> =
            &[(&ids, Type::UUID_ARRAY), (&lanes, Type::INT2_ARRAY), (&micros(older_than), Type::INT8)];
        self.change(operation, &self.sql.purge_dead, params).await
    }

    pub(crate) async fn end_backoff(&self) -> Result<(), Error> {
        self.change("ending backoffs", &self.sql.end_backoff, &[]).await.map(drop)
    }

    /// Runs a statement that returns a count.
    async fn change(&self, operation: &str, sql: &str, params: Params<'_>) -> Result<u64, Error> {
        let row = self.table.query_one(Purpose::Other, operation, sql, params).await?;
        self.waker.wake();
        Ok(count(row.get(0)) as u64)
    }
}
