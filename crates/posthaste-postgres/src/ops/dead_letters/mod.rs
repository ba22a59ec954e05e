//! Redrives, discards and purges dead letters, oldest first and one page per transaction.

use std::sync::Arc;
use std::time::Duration;

use posthaste::internal::retention::Deleted;
use posthaste::ops::Action;
use posthaste::{DeadSelection, Error, Mode};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use super::repair::Repairer;
use crate::connection::{Params, Purpose};
use crate::table::value::{limit, micros, text};
use crate::table::{Table, statements};

statements! { dead_page }

const PAGE_ROWS: usize = 1_000;

struct DeadLetter {
    id: Uuid,
    lane: i16,
    event_type: String,
    parks_key: bool,
}

pub(crate) struct DeadLetters {
    table: Arc<Table>,
    sql: Sql,
    repairer: Arc<Repairer>,
}

impl DeadLetters {
    pub(crate) fn new(table: Arc<Table>, repairer: Arc<Repairer>) -> Self {
        Self { sql: Sql::new(table.name()), table, repairer }
    }

    pub(crate) async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.apply("redriving", Action::Redrive, selection, mode).await
    }

    pub(crate) async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.apply("discarding", Action::Discard, selection, mode).await
    }

    /// Deletes up to `max_rows` messages that were dead-lettered more than `older_than` ago. Skips locked rows.
    pub(crate) async fn purge(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let operation = "purging";
        let (mut deleted, mut after) = (Deleted::default(), i64::MIN);
        while deleted.rows < max_rows {
            let remaining = max_rows - deleted.rows;
            let (mut page, next) =
                self.page(operation, after, None, Some(older_than), PAGE_ROWS.min(remaining)).await?;
            page.truncate(remaining);
            if !page.is_empty() {
                let (ids, lanes) = ids_and_lanes(&page, Action::Discard);
                let rows = self.repairer.purge_dead(operation, &ids, &lanes, older_than).await?;
                deleted += Deleted::out_of(page.len(), usize::try_from(rows).unwrap_or(remaining));
            }
            let Some(next) = next else { break };
            after = next;
        }
        Ok(deleted)
    }

    async fn apply(
        &self,
        operation: &str,
        action: Action,
        selection: &DeadSelection,
        mode: Mode,
    ) -> Result<u64, Error> {
        let (ids, glob): (Option<Vec<_>>, _) = match selection {
            DeadSelection::Ids(ids) => (Some(ids.iter().map(|id| *id.as_uuid()).collect()), None),
            DeadSelection::EventType(glob) => (None, Some(glob)),
            DeadSelection::All => (None, None),
        };
        let max_rows = match mode {
            Mode::DryRun => u64::MAX,
            Mode::UpTo(max_rows) => max_rows,
        };
        let (mut changed, mut after) = (0, i64::MIN);
        while changed < max_rows {
            let (mut page, next) = self.page(operation, after, ids.as_deref(), None, PAGE_ROWS).await?;
            page.retain(|dead| glob.is_none_or(|glob| glob.matches(&dead.event_type)));
            page.truncate(usize::try_from(max_rows - changed).unwrap_or(usize::MAX));
            changed += if matches!(mode, Mode::DryRun) || page.is_empty() {
                page.len() as u64
            } else {
                let (ids, lanes) = ids_and_lanes(&page, action);
                self.repairer.apply(operation, action, &ids, &lanes).await?
            };
            let Some(next) = next else { break };
            after = next;
        }
        Ok(changed)
    }

    /// Reads a page of dead letters. Also returns the position after which to continue, unless the page is the last.
    async fn page(
        &self,
        operation: &str,
        after: i64,
        ids: Option<&[Uuid]>,
        older_than: Option<Duration>,
        max_rows: usize,
    ) -> Result<(Vec<DeadLetter>, Option<i64>), Error> {
        let params: Params<'_> = &[
            (&after, Type::INT8),
            (&limit(max_rows), Type::INT8),
            (&ids, Type::UUID_ARRAY),
            (&older_than.map(micros), Type::INT8),
        ];
        let rows = self.table.query(Purpose::Other, operation, &self.sql.dead_page, params).await?;
        let next = rows.last().filter(|_| rows.len() >= max_rows).map(|row| row.get("seq"));
        let decode = |row: &Row| DeadLetter {
            id: row.get("id"),
            lane: row.get("lane"),
            event_type: text(row.get("event_type")),
            parks_key: row.get("parks_key"),
        };
        Ok((rows.iter().map(decode).collect(), next))
    }
}

/// A page's ids, and the lanes whose revision changes: all for a redrive, and otherwise those in which a key is
/// unparked.
fn ids_and_lanes(page: &[DeadLetter], action: Action) -> (Vec<Uuid>, Vec<i16>) {
    let changes_revision = |dead: &&DeadLetter| dead.parks_key || matches!(action, Action::Redrive);
    let mut lanes: Vec<_> = page.iter().filter(changes_revision).map(|dead| dead.lane).collect();
    lanes.sort_unstable();
    lanes.dedup();
    (page.iter().map(|dead| dead.id).collect(), lanes)
}
