//! Reads and writes the column of the addition `history`.

use posthaste::internal::history::{FailedAttempt, HistoryEntry, decode, encode, prepend};
use posthaste::ops::CANCELLED;
use posthaste::{Error, MessageId};

use crate::connection::Session;
use crate::table::value::{message_id, optional_text};
use crate::table::{Catalog, Table, Transaction, statements};

statements! { load, store }

/// The histories of one table, within a transaction.
pub(crate) struct Histories<'a> {
    tx: &'a Transaction<'a>,
    sql: Sql,
}

/// A message's row, as it was read.
struct Row {
    seq: i64,
    history: String,
    error: Option<String>,
    attempts: Option<i64>,
    id: MessageId,
}

impl<'a> Histories<'a> {
    /// Returns `None` if the table keeps no history.
    pub(crate) fn open(catalog: &Catalog, tx: &'a Transaction<'a>) -> rusqlite::Result<Option<Self>> {
        Ok(catalog.has_history_column(tx.connection)?.then(|| Self { tx, sql: Sql::new(&catalog.name) }))
    }

    pub(crate) fn entries(&self, seq: i64) -> rusqlite::Result<Vec<HistoryEntry>> {
        Ok(self.row(seq)?.map_or_default(|row| decode(&row.history)))
    }

    /// Gives the copy that was just inserted into a branch the history of its original.
    pub(crate) fn copy(&self, seq: i64, branch: &Self) -> rusqlite::Result<()> {
        let Some(row) = self.row(seq)?.filter(|row| !row.history.is_empty()) else { return Ok(()) };
        self.tolerate(branch.store(self.tx.connection.last_insert_rowid(), &row.history))
    }

    fn row(&self, seq: i64) -> rusqlite::Result<Option<Row>> {
        self.tx.first(&self.sql.load, [seq], |row| {
            Ok(Row {
                seq,
                history: optional_text(row.get_ref("posthaste_history")?).unwrap_or_default(),
                error: optional_text(row.get_ref("last_error")?),
                attempts: row.get("attempts").ok(),
                id: message_id(row.get_ref("id")?),
            })
        })
    }

    fn prepend(&self, row: &Row, event: &str) -> rusqlite::Result<()> {
        let entry = encode(self.tx.now.millis.saturating_mul(1_000), row.error.as_deref(), event);
        self.store(row.seq, &prepend(&entry, &row.history))
    }

    fn store(&self, seq: i64, history: &str) -> rusqlite::Result<()> {
        self.tx.execute(&self.sql.store, (seq, history)).map(drop)
    }

    /// Ignores a refused write, unless it has ended the transaction.
    fn tolerate(&self, written: rusqlite::Result<()>) -> rusqlite::Result<()> {
        if self.tx.connection.is_autocommit() { written } else { Ok(()) }
    }
}

/// Records one repair for each message that it changes.
pub(crate) struct RepairRecorder<'a>(Option<(Histories<'a>, &'a str)>);

impl<'a> RepairRecorder<'a> {
    pub(crate) fn new(
        table: &Table,
        tx: &'a Transaction<'a>,
        event: Option<&'a str>,
    ) -> rusqlite::Result<Self> {
        Ok(Self(Histories::open(table.catalog(), tx)?.zip(event)))
    }

    /// Runs `change`, which returns whether it has changed the row.
    pub(crate) fn record(
        &self,
        seq: i64,
        change: impl FnOnce() -> rusqlite::Result<bool>,
    ) -> rusqlite::Result<bool> {
        let Some((histories, event)) = &self.0 else { return change() };
        let before = histories.row(seq)?;
        let is_changed = change()?;
        if is_changed && let Some(row) = before {
            histories.tolerate(histories.prepend(&row, event))?;
        }
        Ok(is_changed)
    }
}

pub(crate) fn is_installed(table: &Table, session: &mut Session) -> Result<bool, Error> {
    table.read(session, "reading the history", |tx| table.catalog().has_history_column(tx.connection))
}

pub(crate) fn record_attempts(
    table: &Table,
    session: &mut Session,
    attempts: &[FailedAttempt],
) -> Result<(), Error> {
    table.write(session, "recording failed attempts", |tx| {
        let Some(histories) = Histories::open(table.catalog(), tx)? else { return Ok(()) };
        for FailedAttempt { record, attempts, event } in attempts {
            let is_unchanged = |row: &Row| {
                row.id == record.id
                    && row.attempts == Some((*attempts).into())
                    && row.error.as_deref() != Some(CANCELLED)
            };
            if let Some(row) = histories.row(record.position.major)?.filter(is_unchanged) {
                histories.prepend(&row, event)?;
            }
        }
        Ok(())
    })
}
