//! Statistics: counts of messages by state, the relays and the destinations.

use std::sync::Arc;

use posthaste::internal::retention::{processed_count, rows_to_examine};
use posthaste::ops::store::Enqueued;
use posthaste::{Count, DestinationInfo, Error, RelayInfo, Stats};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use super::bloat::{self, Scanned};
use crate::connection::{Params, Purpose};
use crate::error::Failure;
use crate::schema::{RowSecurity, Sequence};
use crate::table::value::{count, duration, time};
use crate::table::{Table, statements};

statements! { stats, bitmap_ready, relays, destinations, count_processed, newest_sequence }

const OPERATION: &str = "counting";

pub(crate) struct Statistics {
    table: Arc<Table>,
    sql: Sql,
    row_security: Arc<RowSecurity>,
    sequence: Arc<Sequence>,
}

impl Statistics {
    pub(crate) fn new(table: Arc<Table>, row_security: Arc<RowSecurity>, sequence: Arc<Sequence>) -> Self {
        Self { sql: Sql::new(table.name()), table, row_security, sequence }
    }

    pub(crate) async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        let session = self.table.session(Purpose::Other, OPERATION).await?;
        let visible = session.within(self.row_security.check(session.client(), &[""], &["SELECT"])).await;
        self.table.finish(session, OPERATION, visible)?;
        let max_rows = cap.map(|cap| i64::try_from(cap).unwrap_or(i64::MAX).saturating_add(1));
        let rows = self.count_messages(max_rows).await?;
        let relays = self.query(&self.sql.relays, &[]).await?;
        let destinations = self.query(&self.sql.destinations, &[]).await?;
        let row = rows.first().ok_or_else(|| self.table.error(OPERATION, Failure::no_row(OPERATION)))?;
        let get = |name: &str| count(row.get(name)) as u64;
        let exceeds_cap = |count: u64| cap.is_some_and(|cap| count > cap);
        let capped = |count: u64, is_partial: bool| Count {
            count: count.min(cap.unwrap_or(u64::MAX)),
            capped: is_partial || exceeds_cap(count),
        };
        let (ready, scheduled) = (get("ready_examined"), get("scheduled_examined"));
        let (ready_blocked, due, dead) = (get("ready_blocked"), get("due"), get("dead"));
        // Only a scheduled or dead row can block others.
        let may_miss_waiting = exceeds_cap(scheduled) || exceeds_cap(ready) && scheduled + dead > 0;
        Ok(Stats {
            ready: capped(ready - ready_blocked + due, exceeds_cap(ready) || exceeds_cap(scheduled)),
            waiting: capped(ready_blocked + scheduled - due, may_miss_waiting),
            blocked: capped(ready_blocked + get("scheduled_blocked"), may_miss_waiting),
            dead: capped(dead, false),
            oldest_ready_age: row
                .get::<_, Option<_>>("oldest")
                .map(|oldest| time(row.get("now")).duration_since(time(oldest)).unwrap_or_default()),
            lanes_total: count(row.get("lanes")),
            lanes_leased: count(row.get("leased")),
            relays: relays.iter().map(to_relay).collect(),
            destinations: destinations.iter().map(to_destination).collect(),
        })
    }

    pub(crate) async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let rows = self.query(&self.sql.count_processed, &[(&rows_to_examine(cap), Type::INT8)]).await?;
        Ok(rows.first().map(|row| processed_count(cap, row.get("processed"), row.get("examined"))))
    }

    pub(crate) async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        let table = self.table.name().to_string();
        let position = |rows: Vec<Row>| rows.first().and_then(|row| row.get::<_, Option<i64>>(0));
        let last = match position(self.query(self.sequence.last_issued_sql(), &[(&table, Type::TEXT)]).await?)
        {
            None => position(self.query(&self.sql.newest_sequence, &[]).await?).max(mark),
            last => last,
        };
        Ok(Enqueued::from_sequence(mark, last.unwrap_or(0)))
    }

    /// Runs `stats.sql`. A bounded count can fall back to finding the ready rows with a bitmap scan.
    async fn count_messages(&self, max_rows: Option<i64>) -> Result<Vec<Row>, Error> {
        let mut ready: Option<Vec<Uuid>> = None;
        if max_rows.is_some() {
            let params: Params<'_> = &[(&max_rows, Type::INT8), (&ready, Type::UUID_ARRAY)];
            let scanned = bloat::query(
                &self.table,
                OPERATION,
                (&self.sql.stats, params),
                (&self.sql.bitmap_ready, params),
            );
            ready = match scanned.await? {
                Scanned::Index(rows) => return Ok(rows),
                Scanned::Bitmap(rows) => Some(rows.iter().map(|row| row.get(0)).collect()),
            };
        }
        self.query(&self.sql.stats, &[(&max_rows, Type::INT8), (&ready, Type::UUID_ARRAY)]).await
    }

    async fn query(&self, sql: &str, params: Params<'_>) -> Result<Vec<Row>, Error> {
        self.table.query(Purpose::Other, OPERATION, sql, params).await
    }
}

fn to_relay(row: &Row) -> RelayInfo {
    let left: i64 = row.get("lease_left");
    RelayInfo {
        id: row.get::<_, Uuid>("id").to_string(),
        name: row.get("name"),
        lanes: count(row.get("lanes")),
        lease_left: (left > 0).then(|| duration(left)),
        destinations: row.get("destinations"),
        unrouted: count(row.get("unrouted")) as u64,
    }
}

fn to_destination(row: &Row) -> DestinationInfo {
    DestinationInfo {
        name: row.get("name"),
        paused_for: row.get::<_, Option<i64>>("paused_for").map(duration),
        relays: count(row.get("relays")),
        lanes: count(row.get("lanes")),
    }
}
