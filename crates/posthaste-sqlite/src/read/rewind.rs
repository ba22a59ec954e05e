//! Detection of positions that go back: after a reset of `sqlite_sequence`, a recreated table or a restored backup.
//!
//! Each read remembers the highest position and the message there. Positions were reused if the next read finds a lower
//! highest position, or another message in that place.

use posthaste::dialect::ReturnedIds;
use posthaste::{MessageId, Record};
use rusqlite::params;
use rusqlite::types::ValueRef;

use crate::database::Step;
use crate::value::message_id;

/// What earlier reads saw. It outlives the connection, since the file may be replaced.
#[derive(Debug, Default)]
pub(crate) struct Rewinds {
    epoch: u32,
    highest: i64,
    id: Option<MessageId>,
    returned: ReturnedIds,
}

impl Rewinds {
    /// The number of rewinds so far.
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Compares the snapshot of a read with that of the previous one.
    pub(crate) fn detect(&mut self, step: &Step<'_>) -> rusqlite::Result<()> {
        let id = |value: ValueRef<'_>| (value != ValueRef::Null).then(|| message_id(value));
        let (there, highest, last): (_, i64, _) = step
            .prepare(&step.sql.anchor)?
            .query_row(params![self.highest, step.sql.table.as_str()], |row| {
                Ok((id(row.get_ref(0)?), row.get(1)?, id(row.get_ref(2)?)))
            })?;
        if highest < self.highest || (there.is_some() && there != self.id) {
            self.epoch = self.epoch.wrapping_add(1);
        }
        (self.highest, self.id) = (highest, last);
        Ok(())
    }

    pub(crate) fn note_returned(&mut self, records: &[Record]) {
        for record in records {
            self.returned.insert(record.position.major, record.id);
        }
    }

    /// Whether the row at a position that the relay excludes is another message than the one that the relay holds.
    pub(crate) fn is_shadowed(&self, step: &Step<'_>, seq: i64) -> rusqlite::Result<bool> {
        if self.epoch == 0 {
            return Ok(false);
        }
        let id = step.first(&step.sql.pending_id, [seq], |row| row.get_ref(0).map(message_id))?;
        Ok(id.is_some_and(|id| self.returned.conflicts(seq, id)))
    }
}
