//! Redriving and discarding dead messages.

use std::collections::HashSet;
use std::sync::Arc;

use posthaste::internal::history::repair_event;
use posthaste::internal::ops::selects_dead;
use posthaste::ops::Action;
use posthaste::{DeadSelection, Error, MessageId, Mode};

use super::inspect::Inspector;
use crate::connection::Purpose;
use crate::history::RepairRecorder;
use crate::table::value::text;
use crate::table::{DEAD, Table, Transaction, statements};

/// The maximum number of rows changed in one transaction.
const MAX_BATCH: u64 = 10_000;

statements! { list_dead, describe, redrive, discard }

pub(crate) struct DeadLetters {
    table: Arc<Table>,
    sql: Sql,
    inspector: Arc<Inspector>,
}

impl DeadLetters {
    pub(crate) fn new(table: Arc<Table>, inspector: Arc<Inspector>) -> Self {
        Self { sql: Sql::new(table.name()), table, inspector }
    }

    /// Redrives or discards the selected messages in batches, oldest first. A dry run only counts them.
    pub(crate) async fn apply(
        self: &Arc<Self>,
        action: Action,
        selection: &DeadSelection,
        mode: Mode,
    ) -> Result<u64, Error> {
        let connections = self.table.connections();
        let Mode::UpTo(limit) = mode else {
            let selection = selection.clone();
            let found = connections.run(Purpose::General, self, move |this, session| {
                this.table.read(session, "counting dead messages", |tx| {
                    this.find(tx, action, &selection, i64::MIN, u64::MAX)
                })
            });
            return Ok(found.await?.len() as u64);
        };
        let mut total = 0;
        let mut after = i64::MIN;
        while total < limit {
            let selection = selection.clone();
            let batch_size = (limit - total).min(MAX_BATCH);
            let batch = connections.run(Purpose::General, self, move |this, session| {
                this.table.write(session, "changing dead messages", |tx| {
                    let found = this.find(tx, action, &selection, after, batch_size)?;
                    this.change(tx, action, &found).map(|()| found)
                })
            });
            let changed = batch.await?;
            total += changed.len() as u64;
            match changed.last() {
                Some(last) if changed.len() as u64 == batch_size => after = *last,
                _ => break,
            }
        }
        Ok(total)
    }

    /// Makes a dead row pending. Returns `false` if the row is not dead.
    pub(super) fn redrive(&self, tx: &Transaction<'_>, seq: i64) -> rusqlite::Result<bool> {
        Ok(tx.execute(&self.sql.redrive, [seq, tx.now.millis])? > 0)
    }

    /// Deletes a dead row, and returns whether it parked its key. Returns `None` if the row is not dead.
    pub(super) fn discard(&self, tx: &Transaction<'_>, seq: i64) -> rusqlite::Result<Option<bool>> {
        tx.first(&self.sql.discard, [seq], |row| row.get(0))
    }

    fn change(&self, tx: &Transaction<'_>, action: Action, positions: &[i64]) -> rusqlite::Result<()> {
        let event = repair_event(action);
        let recorder = RepairRecorder::new(&self.table, tx, event.as_deref())?;

        // A redriven row, or a row of an unparked key, may be before the relay's cursor.
        let mut needs_rescan = false;
        for &seq in positions {
            needs_rescan |= match action {
                Action::Redrive => recorder.record(seq, || self.redrive(tx, seq))?,
                _ => self.discard(tx, seq)? == Some(true),
            };
        }
        if needs_rescan { tx.bump_revision() } else { Ok(()) }
    }

    /// The positions of the selected dead messages after a position, oldest first.
    fn find(
        &self,
        tx: &Transaction<'_>,
        action: Action,
        selection: &DeadSelection,
        after: i64,
        limit: u64,
    ) -> rusqlite::Result<Vec<i64>> {
        if let DeadSelection::Ids(ids) = selection {
            return self.find_by_id(tx, ids, after, limit);
        }
        let mut statement = tx.prepare(&self.sql.list_dead)?;
        let mut describe = tx.prepare(&self.sql.describe)?;
        let mut rows = statement.query([after])?;
        let mut found = Vec::new();
        while (found.len() as u64) < limit
            && let Some(row) = rows.next()?
        {
            let seq = row.get(0)?;
            let is_selected = describe.query_row([seq], |row| {
                Ok(selects_dead(selection, action, &text(row.get_ref(0)?), &text(row.get_ref(1)?)))
            })?;
            if is_selected {
                found.push(seq);
            }
        }
        Ok(found)
    }

    fn find_by_id(
        &self,
        tx: &Transaction<'_>,
        ids: &[MessageId],
        after: i64,
        limit: u64,
    ) -> rusqlite::Result<Vec<i64>> {
        let mut found = Vec::with_capacity(ids.len());
        let mut unknown = HashSet::new();
        for id in ids {
            let row = self.inspector.find_canonical(tx, *id)?;
            found.extend(row.filter(|(_, status)| *status == DEAD).map(|(seq, _)| seq));
            unknown.extend(row.is_none().then_some(*id));
        }
        found.extend(self.inspector.find_non_canonical(tx, &unknown, false)?);
        found.retain(|seq| *seq > after);
        found.sort_unstable();
        found.dedup();
        found.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        Ok(found)
    }
}
