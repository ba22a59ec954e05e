//! Redriving and discarding dead messages.

use std::collections::HashSet;
use std::sync::Arc;

use posthaste::{DeadSelection, Error, Glob, MessageId, Mode};

use super::inspect::Inspector;
use crate::connection::{Purpose, Session};
use crate::table::value::text;
use crate::table::{DEAD, Table, Transaction, statements};

/// The maximum number of rows changed in one transaction.
const MAX_BATCH: u64 = 10_000;

statements! { list_dead, event_type, redrive, discard }

#[derive(Debug, Clone, Copy)]
pub(crate) enum DeadLetterAction {
    Redrive,
    Discard,
}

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
        action: DeadLetterAction,
        selection: &DeadSelection,
        mode: Mode,
    ) -> Result<u64, Error> {
        let connections = self.table.connections();
        let Mode::UpTo(limit) = mode else {
            let selection = selection.clone();
            return connections
                .run(Purpose::General, self, move |this, session| this.count(session, &selection))
                .await;
        };
        let (mut total, mut after) = (0, i64::MIN);
        while total < limit {
            let (selection, batch_size) = (selection.clone(), (limit - total).min(MAX_BATCH));
            let batch = connections.run(Purpose::General, self, move |this, session| {
                this.apply_batch(session, action, &selection, after, batch_size)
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

    fn count(&self, session: &mut Session, selection: &DeadSelection) -> Result<u64, Error> {
        self.table.read(session, "counting dead messages", |tx| {
            Ok(self.find(tx, selection, i64::MIN, u64::MAX)?.len() as u64)
        })
    }

    /// Changes the first selected messages after a position in one transaction, and returns their positions.
    fn apply_batch(
        &self,
        session: &mut Session,
        action: DeadLetterAction,
        selection: &DeadSelection,
        after: i64,
        limit: u64,
    ) -> Result<Vec<i64>, Error> {
        self.table.write(session, "changing dead messages", |tx| {
            let found = self.find(tx, selection, after, limit)?;
            // A redriven row, or a row of an unparked key, may be before the relay's cursor.
            let mut needs_rescan = false;
            for &seq in &found {
                needs_rescan |= match action {
                    DeadLetterAction::Redrive => self.redrive(tx, seq)?,
                    DeadLetterAction::Discard => self.discard(tx, seq)? == Some(true),
                };
            }
            if needs_rescan {
                tx.bump_revision()?;
            }
            Ok(found)
        })
    }

    /// The positions of the selected dead messages after a position, oldest first.
    fn find(
        &self,
        tx: &Transaction<'_>,
        selection: &DeadSelection,
        after: i64,
        limit: u64,
    ) -> rusqlite::Result<Vec<i64>> {
        match selection {
            DeadSelection::Ids(ids) => self.find_by_id(tx, ids, after, limit),
            DeadSelection::EventType(glob) => self.scan(tx, Some(glob), after, limit),
            DeadSelection::All => self.scan(tx, None, after, limit),
        }
    }

    fn find_by_id(
        &self,
        tx: &Transaction<'_>,
        ids: &[MessageId],
        after: i64,
        limit: u64,
    ) -> rusqlite::Result<Vec<i64>> {
        let (mut found, mut unknown) = (Vec::with_capacity(ids.len()), HashSet::new());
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

    fn scan(
        &self,
        tx: &Transaction<'_>,
        glob: Option<&Glob>,
        after: i64,
        limit: u64,
    ) -> rusqlite::Result<Vec<i64>> {
        let mut statement = tx.prepare(&self.sql.list_dead)?;
        let mut event_type = tx.prepare(&self.sql.event_type)?;
        let mut rows = statement.query([after])?;
        let mut found = Vec::new();
        while (found.len() as u64) < limit
            && let Some(row) = rows.next()?
        {
            let seq = row.get(0)?;
            let is_selected = match glob {
                Some(glob) => event_type.query_row([seq], |row| Ok(glob.matches(&text(row.get_ref(0)?))))?,
                None => true,
            };
            if is_selected {
                found.push(seq);
            }
        }
        Ok(found)
    }
}
