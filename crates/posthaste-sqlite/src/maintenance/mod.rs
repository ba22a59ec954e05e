//! Retention cleanup: processed messages, idempotency keys, inbox entries and stopped relays.
//!
//! One relay at a time runs it, under the maintenance lease, and each run is one transaction. `retention` finds and
//! deletes expired messages, also for an operator's purge.

mod retention;

use std::sync::Arc;
use std::time::Duration;

use posthaste::{DEFAULT_DESTINATION, Error, Purge, Purged, UpkeepReport, UpkeepRequest};
use rusqlite::params;

use crate::connection::{Purpose, Session, SessionLocal};
use crate::table::{Table, Transaction, statements};
use retention::{Expired, Retention};

/// The lane number of the row that holds the maintenance lease.
const MAINTENANCE_LANE: i64 = -1;
/// How long a relay's row is kept after its lease has expired.
const RELAY_RETENTION: Duration = Duration::from_hours(24);

statements! { acquire_lease, purge_keys, purge_inbox, purge_relays }

/// Deletes expired rows.
pub(crate) struct Maintenance {
    table: Arc<Table>,
    sql: Sql,
    retention: Retention,
    /// The position after which the search for expired messages resumes.
    cursor: SessionLocal<i64>,
}

impl Maintenance {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        let (sql, retention) = (Sql::new(table.name()), Retention::new(table.name()));
        Self { table, sql, retention, cursor: SessionLocal::new() }
    }

    /// Runs one bounded step of the cleanup, unless another relay holds the maintenance lease.
    pub(crate) fn run(&self, session: &mut Session, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let (mut cursor, limit) = (self.cursor.get(session), request.limit);
        let report = self.table.write(session, "running maintenance", |tx| {
            let mut report =
                UpkeepReport { ours: self.acquire_lease(tx, request)?, ..UpkeepReport::default() };
            if !report.ours {
                return Ok(report);
            }
            if let Some(older_than) = request.keep_processed {
                let purge = Purge { older_than, include_dead: false, limit };
                let expired = self.retention.find(tx, cursor.unwrap_or(i64::MIN), i64::MAX, &purge, true)?;
                let purged = self.retention.delete(tx, &expired.rows, older_than)?;
                cursor = expired.next;
                report.purged = usize::try_from(purged.processed).unwrap_or(usize::MAX);
                // After a range without expired rows, the next range can wait for the next run.
                report.more = cursor.is_some() && report.purged > 0;
            }
            if let Some(older_than) = request.keep_keys {
                report.keys_purged = delete_oldest(tx, &self.sql.purge_keys, older_than, limit)?;
            }
            if let Some(older_than) = request.keep_inbox {
                report.inbox_purged = delete_oldest(tx, &self.sql.purge_inbox, older_than, limit)?;
            }
            report.more |= report.keys_purged.max(report.inbox_purged) >= limit.max(1);
            tx.execute(&self.sql.purge_relays, [tx.now.minus(RELAY_RETENTION)])?;
            Ok(report)
        })?;
        self.cursor.set(session, cursor);
        if report.ours {
            session.truncate_wal();
        }
        Ok(report)
    }

    /// Runs an operator's purge. It searches in read transactions, which do not block writers, and then deletes in one
    /// write transaction.
    ///
    /// The search starts at the cursor and wraps around, so that rows that cannot be purged are not scanned repeatedly.
    pub(crate) async fn purge(self: &Arc<Self>, request: &Purge, keep_parked: bool) -> Result<Purged, Error> {
        let connections = self.table.connections();
        let Purge { older_than, include_dead, limit } = *request;
        let start = connections.run(Purpose::General, self, |this, session| Ok(this.cursor.get(session)));
        let start = start.await?.unwrap_or(i64::MIN);
        let mut found = Expired::default();
        for (mut after, until) in [(start, i64::MAX), (i64::MIN, start)] {
            while found.rows.len() < limit {
                let rest = Purge { older_than, include_dead, limit: limit - found.rows.len() };
                let search = connections.run(Purpose::General, self, move |this, session| {
                    this.table.read(session, "finding messages to purge", |tx| {
                        this.retention.find(tx, after, until, &rest, keep_parked)
                    })
                });
                let Expired { rows, next } = search.await?;
                found.rows.extend(rows);
                found.next = next;
                let Some(next) = next else { break };
                after = next;
            }
        }
        let delete = connections.run(Purpose::General, self, move |this, session| {
            this.cursor.set(session, found.next);
            if found.rows.is_empty() {
                return Ok(Purged::default());
            }
            this.table
                .write(session, "purging messages", |tx| this.retention.delete(tx, &found.rows, older_than))
        });
        delete.await
    }

    pub(crate) fn purge_inbox(
        &self,
        session: &mut Session,
        older_than: Duration,
        limit: usize,
    ) -> Result<usize, Error> {
        self.table.write(session, "purging the inbox", |tx| {
            delete_oldest(tx, &self.sql.purge_inbox, older_than, limit)
        })
    }

    /// Acquires or renews the maintenance lease. Returns `false` if another relay holds it.
    fn acquire_lease(&self, tx: &Transaction<'_>, request: &UpkeepRequest) -> rusqlite::Result<bool> {
        tx.create_lane(MAINTENANCE_LANE, DEFAULT_DESTINATION)?;
        let values = params![request.relay.to_string(), tx.now.plus(request.lease), tx.now.millis];
        Ok(tx.execute(&self.sql.acquire_lease, values)? > 0)
    }
}

/// Runs a statement that deletes the expired rows among the `limit` oldest of a side table.
fn delete_oldest(
    tx: &Transaction<'_>,
    sql: &str,
    older_than: Duration,
    limit: usize,
) -> rusqlite::Result<usize> {
    tx.execute(sql, [i64::try_from(limit).unwrap_or(i64::MAX), tx.now.minus(older_than)])
}
