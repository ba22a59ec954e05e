//! Finding and deleting expired messages, in bounded ranges of the primary key.

use std::time::Duration;

use posthaste::dialect::SqliteTable;
use posthaste::{Purge, Purged};

use crate::table::value::integer;
use crate::table::{DEAD, PROCESSED, Transaction, statements};

/// The rows that one search examines. A thousand take less than a millisecond.
const MAX_SCANNED_ROWS: usize = 10_000;
/// A search ends after this many consecutive rows that are too recent to purge, because later rows are more recent
/// still. One row is not enough evidence: a clock may have been wrong for a while.
const MAX_RECENT_ROWS: usize = 1_000;

statements! { scan_range, delete_dead }

/// The result of a search.
#[derive(Default)]
pub(super) struct Expired {
    /// The position and status of each expired row.
    pub(super) rows: Vec<(i64, i64)>,
    /// The position after which to continue, or `None` if the search is complete.
    pub(super) next: Option<i64>,
}

/// The statements that purge messages.
pub(super) struct Retention {
    sql: Sql,
}

impl Retention {
    pub(super) fn new(table: &SqliteTable) -> Self {
        Self { sql: Sql::new(table) }
    }

    /// Searches a bounded number of rows after the position `after`, up to and including `until`.
    pub(super) fn find(
        &self,
        tx: &Transaction<'_>,
        after: i64,
        until: i64,
        purge: &Purge,
        keep_parked: bool,
    ) -> rusqlite::Result<Expired> {
        if purge.limit == 0 || after >= until {
            return Ok(Expired::default());
        }
        let mut expired = Expired { rows: Vec::new(), next: Some(after) };
        let cutoff = tx.now.minus(purge.older_than);
        let mut statement = tx.prepare(&self.sql.scan_range)?;
        let mut rows = statement.query([after, i64::try_from(MAX_SCANNED_ROWS).unwrap_or(i64::MAX)])?;
        let (mut scanned, mut recent) = (0, 0);
        while let Some(row) = rows.next()? {
            let (seq, status): (i64, i64) = (row.get(0)?, integer(row.get_ref(1)?));
            let (status_at, created_at) = (integer(row.get_ref(2)?), integer(row.get_ref(3)?));
            scanned += 1;
            recent = if created_at >= cutoff { recent + 1 } else { 0 };
            if seq > until || recent >= MAX_RECENT_ROWS {
                return Ok(Expired { next: None, ..expired });
            }
            expired.next = Some(seq);
            let is_purgeable = status == PROCESSED
                || status == DEAD && purge.include_dead && !(keep_parked && row.get(4)?);
            if is_purgeable && status_at < cutoff {
                expired.rows.push((seq, status));
                if expired.rows.len() >= purge.limit {
                    return Ok(expired);
                }
            }
        }
        if scanned < MAX_SCANNED_ROWS {
            expired.next = None;
        }
        Ok(expired)
    }

    /// Deletes the rows that still have the status that the search found, and are still expired.
    pub(super) fn delete(
        &self,
        tx: &Transaction<'_>,
        rows: &[(i64, i64)],
        older_than: Duration,
    ) -> rusqlite::Result<Purged> {
        let (mut purged, mut unparks) = (Purged::default(), false);
        let cutoff = tx.now.minus(older_than);
        let mut delete_processed = tx.prepare_delete_processed()?;
        for &(seq, status) in rows {
            if status == DEAD {
                let parked = tx.first(&self.sql.delete_dead, [seq, cutoff], |row| row.get::<_, bool>(0))?;
                purged.dead += u64::from(parked.is_some());
                unparks |= parked.unwrap_or(false);
            } else {
                purged.processed += delete_processed.execute([seq, cutoff])? as u64;
            }
        }
        if unparks {
            tx.bump_revision()?;
        }
        Ok(purged)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::connection::{Connections, Purpose, Settings};
    use crate::options::SqliteOptions;
    use crate::schema;
    use crate::table::Table;

    #[tokio::test]
    async fn rows_that_changed_after_the_search_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let options = SqliteOptions::default().create(true);
        let settings = Settings::new(&directory.path().join("outbox.db"), &options).unwrap();
        let connections = Arc::new(Connections::start(settings).unwrap());
        let table = Arc::new(Table::new(connections, SqliteTable::new("outbox").unwrap(), options.clock));
        let purged = table.connections().run(Purpose::General, &table, move |table, session| {
            schema::migrate(table, session)?;
            table.write(session, "testing", |tx| {
                let insert = "INSERT INTO outbox (event_type, status, status_at)
                    VALUES ('e', 0, 1), ('e', 0, 1), ('e', 1, 1), ('e', -1, 1)";
                tx.execute(insert, [])?;
                let outdated = [(1, PROCESSED), (2, DEAD), (3, DEAD), (4, PROCESSED)];
                Retention::new(table.name()).delete(tx, &outdated, Duration::from_secs(1))
            })
        });
        assert_eq!(purged.await.unwrap(), Purged::default());
    }
}
