//! Operators' changes to messages, in bounded batches.

use std::collections::BTreeSet;
use std::time::Duration;

use mysql_async::Row;
use posthaste::dialect::Deleted;
use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};
use posthaste::{DeadSelection, Error, Glob, Lane, MessageId, Mode};
use uuid::Uuid;

use crate::connection::session::{Purpose, Session, get, get_uuid};
use crate::error::{DEADLOCK, Failure, WITHOUT_CHECKS};
use crate::settle::row;
use crate::store::handle::{Inner, MAX_ATTEMPTS};
use crate::table::value::{Literal, after_id, int, lane, limit, list, lossy, micros, text, uuid};

/// How many rows a page of a walk has, and so how many are mended in one transaction.
const PAGE_SIZE: usize = 500;

/// A dead row that may be mended.
struct DeadLetter {
    id: Uuid,
    lane: Lane,
    event_type: String,
}

/// The change to make.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    Redrive,
    Discard,
    /// Deletes as a discard does, and waits for no lock on a row.
    Purge,
    Cancel,
    Retry,
    Replay,
    DeleteProcessed,
}

impl Inner {
    pub(crate) async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        let change = match action {
            Action::Cancel => Change::Cancel,
            Action::Retry => Change::Retry,
            Action::Replay => Change::Replay,
            Action::Redrive => Change::Redrive,
            Action::Discard => Change::Discard,
            Action::Purge => Change::DeleteProcessed,
            _ => return Err(unsupported(action.as_str())),
        };
        let batch: Vec<_> = targets.iter().map(|target| (*target.id.as_uuid(), target.lane)).collect();
        self.change_batch("changing messages", &batch, &everything(), change).await
    }

    /// Walks the dead rows of a selection, oldest first, and redrives or discards them in bounded steps.
    pub(crate) async fn change_dead(
        &self,
        operation: &str,
        selection: &DeadSelection,
        mode: Mode,
        change: Change,
    ) -> Result<u64, Error> {
        let glob = match selection {
            DeadSelection::EventType(glob) => Some(glob),
            DeadSelection::Ids(_) | DeadSelection::All => None,
        };
        let condition = match selection {
            DeadSelection::Ids(ids) => has_id_in(ids),
            DeadSelection::EventType(_) | DeadSelection::All => everything(),
        };
        Ok(self.change_matching(operation, &condition, glob, mode, change).await?.0)
    }

    /// Deletes dead rows that were given up longer ago than an age.
    pub(crate) async fn purge_dead(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let age = micros(older_than);
        let condition = Literal::raw(format!(
            "COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {age} MICROSECOND"
        ));
        let (rows, found) = self
            .change_matching("purging", &condition, None, Mode::UpTo(max_rows as u64), Change::Purge)
            .await?;
        Ok(Deleted::out_of(found, usize::try_from(rows).unwrap_or(max_rows)))
    }

    /// Returns how many rows were changed, and how many were tried.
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
            let (mut dead, last) = self.dead_page(operation, after, condition, glob).await?;
            let left = usize::try_from(max_rows - changed).unwrap_or(usize::MAX);
            let is_truncated = dead.len() > left;
            dead.truncate(left);
            tried += dead.len();
            changed += match mode {
                Mode::DryRun => dead.len() as u64,
                Mode::UpTo(_) => {
                    let batch: Vec<_> = dead.iter().map(|dead| (dead.id, dead.lane)).collect();
                    self.change_batch(operation, &batch, condition, change).await?
                }
            };
            let Some(last) = last.filter(|_| !is_truncated) else {
                // Somebody else may have mended some of the page: go on behind it.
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

    /// A page of dead rows that match, and the last one looked at unless there are no more.
    async fn dead_page(
        &self,
        operation: &str,
        after: Uuid,
        condition: &Literal,
        glob: Option<&Glob>,
    ) -> Result<(Vec<DeadLetter>, Option<Uuid>), Error> {
        let values =
            [("after", after_id(after)), ("condition", condition.clone()), ("limit", limit(PAGE_SIZE))];
        let rows = self.run(Purpose::Other, operation, &self.sql.dead_letters.bind(&values)).await?;
        let dead = |row: &Row| {
            Ok::<_, Failure>(DeadLetter {
                id: get_uuid(row, "id")?,
                lane: lane(get(row, "lane")?),
                event_type: lossy(get(row, "event_type")?),
            })
        };
        let dead = rows.iter().map(dead).collect::<Result<Vec<_>, _>>();
        let mut dead = dead.map_err(|failure| self.error(operation, failure))?;
        let last = dead.last().map(|dead| dead.id).filter(|_| rows.len() == PAGE_SIZE);
        dead.retain(|dead| glob.is_none_or(|glob| glob.matches(&dead.event_type)));
        Ok((dead, last))
    }

    async fn change_batch(
        &self,
        operation: &str,
        batch: &[(Uuid, Lane)],
        condition: &Literal,
        change: Change,
    ) -> Result<u64, Error> {
        if batch.is_empty() {
            return Ok(0);
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut session = self.session(Purpose::Other, operation).await?;
            let changed = self.change_in(&mut session, batch, condition, change).await;
            match session.finish(changed).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
                changed => {
                    self.waker.wake();
                    return changed.map_err(|failure| self.error(operation, failure));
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
    ) -> Result<u64, Failure> {
        let (eligible, statement) = match change {
            Change::Redrive => ("t.status = -1", &self.sql.redrive),
            Change::Discard | Change::Purge => ("t.status = -1", &self.sql.discard),
            Change::Cancel => ("t.status = 0", &self.sql.cancel),
            Change::Retry => ("t.status = 0 AND t.next_attempt_at > NOW(6)", &self.sql.retry),
            Change::Replay => ("t.status = 1", &self.sql.replay),
            Change::DeleteProcessed => ("t.status = 1", &self.sql.delete_processed),
        };
        let affects_relays = !matches!(change, Change::DeleteProcessed);
        let lanes: BTreeSet<_> = batch.iter().map(|(_, lane)| *lane).filter(|_| affects_relays).collect();
        let lock_lanes = self.sql.lock_lanes.bind(&[("lanes", lane_list(&lanes))]);
        let rows = list(batch.iter().map(|(id, _)| row(*id)));
        let skip = if matches!(change, Change::Purge) { "SKIP LOCKED" } else { "" };
        let skip = Literal::raw(skip.to_owned());
        let eligible = Literal::raw(eligible.to_owned());
        let values =
            [("rows", rows), ("eligible", eligible), ("condition", condition.clone()), ("skip", skip)];
        let lock_rows = self.sql.lock_rows.bind(&values);
        let locked = session.rows_at(&format!("START TRANSACTION;{lock_lanes};{lock_rows}"), 2).await?;
        let (mut ids, mut revised, mut fenced) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for locked in &locked {
            ids.push(get_uuid(locked, "id")?);
            let lane = lane(get(locked, "lane")?);
            if !matches!(change, Change::Discard | Change::Purge | Change::DeleteProcessed)
                || get::<bool>(locked, "parks")?
            {
                revised.insert(lane);
            }
            if matches!(change, Change::Cancel) && !get::<bool>(locked, "waits")? {
                fenced.insert(lane);
            }
        }
        if ids.is_empty() {
            session.query("COMMIT").await?;
            return Ok(0);
        }
        let change =
            statement.bind(&[("rows", list(ids.iter().map(|id| row(*id)))), ("error", text(CANCELLED))]);
        let mut revise = self.sql.bump_revisions.bind(&[("lanes", lane_list(&revised))]);
        if !fenced.is_empty() {
            revise = format!("{revise};{}", self.sql.fence_old_relays.bind(&[("lanes", lane_list(&fenced))]));
        }
        let results = match session.query(&format!("{change};{revise};COMMIT")).await {
            Err(failure) if failure.is_invalid_stored_json() => {
                session.query(&format!("{WITHOUT_CHECKS}{change};{revise};COMMIT")).await?
            }
            results => results?,
        };
        Ok(results.first().map_or(0, |result| result.affected))
    }
}

fn lane_list(lanes: &BTreeSet<Lane>) -> Literal {
    list(lanes.iter().map(|lane| int(lane.0)))
}

fn everything() -> Literal {
    Literal::raw("TRUE".to_owned())
}

fn has_id_in(ids: &[MessageId]) -> Literal {
    Literal::raw(format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql()))
}
