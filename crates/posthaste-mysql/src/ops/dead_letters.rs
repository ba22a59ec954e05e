//! Redrives, discards and purges dead letters, one page at a time.

use std::sync::Arc;
use std::time::Duration;

use mysql_async::Row;
use posthaste::internal::retention::Deleted;
use posthaste::{DeadSelection, Error, Glob, Lane, MessageId, Mode};
use uuid::Uuid;

use crate::connection::{Purpose, get, get_uuid};
use crate::error::Failure;
use crate::ops::repair::{Change, Repairer};
use crate::table::value::{Literal, after_id, lane, limit, list, lossy, micros, uuid};
use crate::table::{Table, statements};

/// The number of rows in a page, which is also the limit for one transaction.
const PAGE_SIZE: usize = 500;

statements! { struct Sql { dead_letters } }

struct DeadLetter {
    id: Uuid,
    lane: Lane,
    event_type: String,
}

/// Pages through dead letters, and passes each page to the [`Repairer`].
pub(crate) struct DeadLetters {
    table: Arc<Table>,
    sql: Sql,
    repairer: Arc<Repairer>,
}

impl DeadLetters {
    pub(crate) fn new(table: &Arc<Table>, repairer: &Arc<Repairer>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), repairer: repairer.clone() }
    }

    pub(crate) async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.change_selection("redriving", selection, mode, Change::Redrive).await
    }

    pub(crate) async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.change_selection("discarding", selection, mode, Change::Discard).await
    }

    /// Deletes up to `max_rows` messages that were dead-lettered more than `older_than` ago.
    pub(crate) async fn purge(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let age = micros(older_than);
        let condition = Literal::raw(format!(
            "COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {age} MICROSECOND"
        ));
        let (rows, found) = self
            .change_matching("purging", &condition, None, Mode::UpTo(max_rows as u64), Change::Purge)
            .await?;
        Ok(Deleted::out_of(found, usize::try_from(rows).unwrap_or(max_rows)))
    }

    async fn change_selection(
        &self,
        operation: &str,
        selection: &DeadSelection,
        mode: Mode,
        change: Change,
    ) -> Result<u64, Error> {
        let (condition, glob) = match selection {
            DeadSelection::Ids(ids) => (has_id_in(ids), None),
            DeadSelection::EventType(glob) => (Literal::raw("TRUE"), Some(glob)),
            DeadSelection::All => (Literal::raw("TRUE"), None),
        };
        Ok(self.change_matching(operation, &condition, glob, mode, change).await?.0)
    }

    /// Changes the matching dead letters, oldest first. Returns how many were changed, and how many were tried.
    async fn change_matching(
        &self,
        operation: &str,
        condition: &Literal,
        glob: Option<&Glob>,
        mode: Mode,
        change: Change,
    ) -> Result<(u64, usize), Error> {
        let (mut changed, mut tried, mut after) = (0, 0, Uuid::nil());
        let max_rows = match mode {
            Mode::DryRun => u64::MAX,
            Mode::UpTo(max_rows) => max_rows,
        };
        while changed < max_rows {
            let (mut dead, last) = self.page(operation, after, condition, glob).await?;
            let left = usize::try_from(max_rows - changed).unwrap_or(usize::MAX);
            let is_truncated = dead.len() > left;
            dead.truncate(left);
            tried += dead.len();
            changed += match mode {
                Mode::DryRun => dead.len() as u64,
                Mode::UpTo(_) => {
                    let batch: Vec<_> = dead.iter().map(|dead| (dead.id, dead.lane)).collect();
                    self.repairer.change_batch(operation, &batch, condition, change).await?
                }
            };
            let Some(last) = last.filter(|_| !is_truncated) else {
                // Another session may have changed some of these rows, so continue after the last one tried.
                match dead.last().filter(|_| is_truncated && changed < max_rows) {
                    Some(dead) => after = dead.id,
                    None => break,
                }
                continue;
            };
            after = last;
        }
        Ok((changed, tried))
    }

    /// The matching rows of one page, and the last row examined unless there are no more.
    async fn page(
        &self,
        operation: &str,
        after: Uuid,
        condition: &Literal,
        glob: Option<&Glob>,
    ) -> Result<(Vec<DeadLetter>, Option<Uuid>), Error> {
        let values =
            [("after", after_id(after)), ("condition", condition.clone()), ("limit", limit(PAGE_SIZE))];
        let rows = self.table.query(Purpose::Other, operation, &self.sql.dead_letters.bind(&values)).await?;
        let dead = |row: &Row| {
            Ok::<_, Failure>(DeadLetter {
                id: get_uuid(row, "id")?,
                lane: lane(get(row, "lane")?),
                event_type: lossy(get(row, "event_type")?),
            })
        };
        let dead = rows.iter().map(dead).collect::<Result<Vec<_>, _>>();
        let mut dead = dead.map_err(|failure| self.table.error(operation, failure))?;
        let last = dead.last().map(|dead| dead.id).filter(|_| rows.len() == PAGE_SIZE);
        dead.retain(|dead| glob.is_none_or(|glob| glob.matches(&dead.event_type)));
        Ok((dead, last))
    }
}

fn has_id_in(ids: &[MessageId]) -> Literal {
    Literal::raw(format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql()))
}
