//! Recording the outcomes of publishes.
//!
//! Each write first checks the lane's token, in the same transaction, so a relay that lost the lane changes nothing.
//! Rows are matched by position and id, because positions can be reused.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;

use posthaste::internal::truncate::truncate_error;
use posthaste::{BeginAttempt, Error, Outcome, RecordRef, SettleReport, SettleRequest, Settlement};
use rusqlite::types::ToSqlOutput;
use rusqlite::{ToSql, params};
use uuid::fmt::Hyphenated;

use crate::connection::{Session, Statement};
use crate::table::value::message_id;
use crate::table::{Table, Transaction, statements};

statements! {
    check_token, mark_processed, mark_scheduled_processed, delete_pending, schedule_retry, mark_dead, set_attempts,
}

/// Records attempts and outcomes.
pub(crate) struct Settler {
    table: Arc<Table>,
    sql: Sql,
}

impl Settler {
    pub(crate) fn new(table: Arc<Table>) -> Self {
        Self { sql: Sql::new(table.name()), table }
    }

    /// Settles records in one transaction.
    pub(crate) fn settle(
        &self,
        session: &mut Session,
        request: &SettleRequest,
    ) -> Result<SettleReport, Error> {
        let mut settlements: Vec<_> = request.settlements.iter().collect();
        settlements.sort_unstable_by_key(|settlement| settlement.record.position);
        let (relay, deletes) = (request.relay.to_string(), request.delete_processed);
        self.table.write(session, "settling messages", |tx| {
            let processed =
                tx.prepare(if deletes { &self.sql.delete_pending } else { &self.sql.mark_processed })?;
            let mut writer = OutcomeWriter { tx, sql: &self.sql, processed, deletes };
            let (mut report, mut checked_tokens) = (SettleReport::default(), HashMap::new());
            for settlement in settlements {
                let record = &settlement.record;
                let token = (record.lane, record.token);
                let owns_lane = match checked_tokens.entry(token) {
                    Entry::Occupied(entry) => *entry.get(),
                    Entry::Vacant(entry) => *entry.insert(self.owns_lane(tx, &relay, record)?),
                };
                if !owns_lane {
                    report.stale += 1;
                    report.stale_tokens.push(token);
                } else if write_row(tx, record, |id| writer.write(settlement, id))? {
                    report.applied += 1;
                } else {
                    report.gone += 1;
                }
            }
            report.stale_tokens.sort_unstable();
            report.stale_tokens.dedup();
            Ok(report)
        })
    }

    /// Records the start of an attempt. Returns `false` if the token is stale or the record is not pending.
    pub(crate) fn begin_attempt(&self, session: &mut Session, attempt: &BeginAttempt) -> Result<bool, Error> {
        let record = &attempt.record;
        self.table.write(session, "beginning an attempt", |tx| {
            if !self.owns_lane(tx, &attempt.relay.to_string(), record)? {
                return Ok(false);
            }
            write_row(tx, record, |id| {
                tx.execute(&self.sql.set_attempts, params![record.position.major, id, attempt.attempts])
            })
        })
    }

    /// Whether the relay still owns the record's lane under the record's token.
    fn owns_lane(&self, tx: &Transaction<'_>, relay: &str, record: &RecordRef) -> rusqlite::Result<bool> {
        tx.prepare(&self.sql.check_token)?.exists(params![record.lane.0, relay, record.token])
    }
}

/// Writes the outcomes of one request.
struct OutcomeWriter<'a> {
    tx: &'a Transaction<'a>,
    sql: &'a Sql,
    /// The statement for the common case: a processed row that is not scheduled.
    processed: Statement<'a>,
    deletes: bool,
}

impl OutcomeWriter<'_> {
    /// Writes one outcome. Returns the number of rows changed.
    fn write(&mut self, settlement: &Settlement, id: &dyn ToSql) -> rusqlite::Result<usize> {
        let Self { tx, sql, processed, deletes } = self;
        let (seq, now) = (settlement.record.position.major, tx.now.millis);
        match &settlement.outcome {
            Outcome::Processed if *deletes => processed.execute(params![seq, id]),
            Outcome::Processed => match processed.execute(params![seq, id, now])? {
                0 => tx.execute(&sql.mark_scheduled_processed, params![seq, id, now]),
                changed => Ok(changed),
            },
            Outcome::Retry { after, attempts, error } => {
                let values = params![seq, id, attempts, truncate_error(error), tx.now.plus(*after)];
                tx.execute(&sql.schedule_retry, values)
            }
            Outcome::Dead { attempts, error, park } => {
                let values = params![seq, id, now, attempts, truncate_error(error), park.then_some(now)];
                tx.execute(&sql.mark_dead, values)
            }
            Outcome::Released { attempts } => tx.execute(&sql.set_attempts, params![seq, id, attempts]),
        }
    }
}

/// Calls `write` with a record's id in the form that the table stores. Returns `false` if the record is not pending.
fn write_row(
    tx: &Transaction<'_>,
    record: &RecordRef,
    mut write: impl FnMut(&dyn ToSql) -> rusqlite::Result<usize>,
) -> rusqlite::Result<bool> {
    let mut buffer = [0; Hyphenated::LENGTH];
    let canonical: &str = record.id.as_uuid().hyphenated().encode_lower(&mut buffer);
    if write(&canonical)? > 0 {
        return Ok(true);
    }
    // A row that is still pending must not be reported as gone, or it would be published repeatedly.
    let found = tx.with_pending_id(record.position.major, |stored| {
        let is_same = message_id(stored) == record.id;
        if is_same && write(&ToSqlOutput::Borrowed(stored))? == 0 {
            let reason =
                "a trigger refused the change: published messages stay pending because of RAISE(IGNORE)";
            return Err(rusqlite::Error::ToSqlConversionFailure(reason.into()));
        }
        Ok(is_same)
    })?;
    Ok(found.unwrap_or(false))
}
