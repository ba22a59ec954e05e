//! Operators' changes to batches of messages.
//!
//! A change and its history entry share one UPDATE, which is cheaper than two. The entry is `:history`. It is assigned first,
//! because it reads the row's previous error.

use std::collections::BTreeSet;
use std::sync::Arc;

use posthaste::internal::history::repair_event;
use posthaste::internal::{Target, unsupported};
use posthaste::monitoring::Lane;
use posthaste::ops::{Action, CANCELLED};
use posthaste::{Error, Waker};
use uuid::Uuid;

use crate::connection::{Purpose, Session, first_results, get, get_uuid};
use crate::error::{DEADLOCK, Failure, MAX_ATTEMPTS};
use crate::history;
use crate::lease::Leaser;
use crate::table::value::{Literal, int, lane, lane_list, list, primary_keys, text};
use crate::table::{Table, statements};

/// How many lanes get a new revision in one round trip.
const LANES_PER_ROUND_TRIP: usize = 32;

statements! {
    struct Sql {
        lock_lanes, lock_rows, cancel, retry, replay, redrive, discard, delete_processed, revisions
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Change {
    Redrive,
    Discard,
    /// Like `Discard`, but skips locked rows.
    Purge,
    Cancel,
    Retry,
    /// Like `Retry`, but for failed rows, even if they are due.
    RetryFailed,
    Replay,
    DeleteProcessed,
}

/// Changes messages under their lanes' locks, and wakes the in-process relays.
pub(crate) struct Repairer {
    pub(super) table: Arc<Table>,
    sql: Sql,
    waker: Waker,
}

impl Repairer {
    pub(crate) fn new(table: &Arc<Table>, waker: &Waker) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), waker: waker.clone() }
    }

    pub(crate) async fn repair(
        &self,
        action: Action,
        targets: &[Target],
        author: Option<&str>,
    ) -> Result<u64, Error> {
        let change = match action {
            Action::Cancel => Change::Cancel,
            Action::Retry if targets.iter().all(|target| target.retries_if_due) => Change::RetryFailed,
            Action::Retry => Change::Retry,
            Action::Replay => Change::Replay,
            Action::Redrive => Change::Redrive,
            Action::Discard => Change::Discard,
            Action::Purge => Change::DeleteProcessed,
            _ => return Err(unsupported(action.as_str())),
        };
        let batch: Vec<_> = targets.iter().map(|target| (*target.id.as_uuid(), target.lane)).collect();
        let event = repair_event(action, author);
        self.change_batch("changing messages", &batch, &Literal::raw("TRUE"), change, event.as_deref()).await
    }

    pub(crate) async fn revisions(&self) -> Result<Vec<i64>, Error> {
        let operation = "reading the revisions";
        let rows = self.table.query(Purpose::Other, operation, &self.sql.revisions.text()).await?;
        let revisions = rows.iter().map(|row| get(row, "revision")).collect::<Result<_, _>>();
        revisions.map_err(|failure| self.table.error(operation, failure))
    }

    /// Increments each lane's revision in its own transaction, which holds no lock while it waits and so cannot
    /// deadlock.
    pub(crate) async fn end_backoff(&self, leaser: &Leaser) -> Result<(), Error> {
        let operation = "ending backoffs";
        let total = leaser.lane_count(operation).await?;
        let revise = |lane: u16| self.table.sql.bump_revisions.bind(&[("lanes", list([int(lane)]))]);
        for statements in (0..total).map(revise).collect::<Vec<_>>().chunks(LANES_PER_ROUND_TRIP) {
            self.table.execute(Purpose::Other, operation, &statements.join(";")).await?;
        }
        self.waker.wake();
        Ok(())
    }

    /// Applies a change, in one transaction, to those rows of a batch that meet a condition. Returns their number.
    /// `event` is for their histories.
    pub(super) async fn change_batch(
        &self,
        operation: &str,
        batch: &[(Uuid, Lane)],
        condition: &Literal,
        change: Change,
        event: Option<&str>,
    ) -> Result<u64, Error> {
        if batch.is_empty() {
            return Ok(0);
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut session = self.table.session(Purpose::Other, operation).await?;
            let changed = self.change_in(&mut session, batch, condition, change, event).await;
            match session.finish(changed).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
                changed => {
                    self.waker.wake();
                    return changed.map_err(|failure| self.table.error(operation, failure));
                }
            }
        }
    }

    /// Locks the lanes, then the rows, as a settle does, and changes the rows that are still eligible.
    async fn change_in(
        &self,
        session: &mut Session,
        batch: &[(Uuid, Lane)],
        condition: &Literal,
        change: Change,
        event: Option<&str>,
    ) -> Result<u64, Failure> {
        let (eligible, statement) = match change {
            Change::Redrive => ("t.status = -1", &self.sql.redrive),
            Change::Discard | Change::Purge => ("t.status = -1", &self.sql.discard),
            Change::Cancel => ("t.status = 0", &self.sql.cancel),
            Change::Retry => ("t.status = 0 AND t.next_attempt_at > NOW(6)", &self.sql.retry),
            Change::RetryFailed => (
                "t.status = 0 AND t.next_attempt_at IS NOT NULL AND t.last_error IS NOT NULL",
                &self.sql.retry,
            ),
            Change::Replay => ("t.status = 1", &self.sql.replay),
            Change::DeleteProcessed => ("t.status = 1", &self.sql.delete_processed),
        };
        let affects_relays = !matches!(change, Change::DeleteProcessed);
        let lanes: BTreeSet<_> = batch.iter().map(|(_, lane)| *lane).filter(|_| affects_relays).collect();
        let lock_lanes = self.sql.lock_lanes.bind(&[("lanes", lane_list(&lanes))]);
        let rows = primary_keys(batch.iter().map(|(id, _)| *id));
        let skip = Literal::raw(if matches!(change, Change::Purge) { "SKIP LOCKED" } else { "" });
        let eligible = Literal::raw(eligible);
        let values =
            [("rows", rows), ("eligible", eligible), ("condition", condition.clone()), ("skip", skip)];
        let lock_rows = self.sql.lock_rows.bind(&values);
        let results = session.query(&format!("START TRANSACTION;{lock_lanes};{lock_rows}")).await?;
        let [_begin, _lanes, locked] = first_results(results)?.map(|result| result.rows);
        let mut ids = Vec::new();
        let mut revised = BTreeSet::new();
        for locked in &locked {
            ids.push(get_uuid(locked, "id")?);
            let lane = lane(get(locked, "lane")?);
            if !matches!(change, Change::Discard | Change::Purge | Change::DeleteProcessed)
                || get::<bool>(locked, "parks")?
            {
                revised.insert(lane);
            }
        }
        if ids.is_empty() {
            session.query("COMMIT").await?;
            return Ok(0);
        }

        let rows = primary_keys(ids);
        let bind = |history| {
            statement.bind(&[("history", history), ("rows", rows.clone()), ("error", text(CANCELLED))])
        };
        let changed = history::update_with_entry(&self.table, session, event, bind).await?;

        let revise = self.table.sql.bump_revisions.bind(&[("lanes", lane_list(&revised))]);
        session.query(&format!("{revise};COMMIT")).await?;
        Ok(changed)
    }
}
