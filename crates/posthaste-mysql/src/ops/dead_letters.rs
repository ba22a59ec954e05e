//! Operators' changes to messages, in bounded batches.

use std::collections::BTreeSet;
use std::time::Duration;

use mysql_async::Row;
use posthaste::dialect::Deleted;
use posthaste::ops::store::{Target, unsupported};
use posthaste::ops::{Action, CANCELLED};
use posthaste::{DeadSelection, Error, Glob, Lane, MessageId, Mode};
use uuid::Uuid;

use crate::connection::session::{Session, Use, get, get_uuid};
use crate::error::{DEADLOCK, Failure, WITHOUT_CHECKS};
use crate::settle::row;
use crate::store::handle::{Inner, TRIES};
use crate::table::value::{Literal, behind, int, lane, limit, list, lossy, micros, text, uuid};

/// How many rows a page of a walk has, and so how many are mended in one transaction.
const PAGE: usize = 500;

/// A dead row that may be mended.
struct Dead {
    id: Uuid,
    lane: Lane,
    event_type: String,
}

/// The change to make.
#[derive(Clone, Copy)]
pub(crate) enum Mend {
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
        let mend = match action {
            Action::Cancel => Mend::Cancel,
            Action::Retry => Mend::Retry,
            Action::Replay => Mend::Replay,
            Action::Redrive => Mend::Redrive,
            Action::Discard => Mend::Discard,
            Action::Purge => Mend::DeleteProcessed,
            _ => return Err(unsupported(action.as_str())),
        };
        let batch: Vec<_> = targets.iter().map(|target| (*target.id.as_uuid(), target.lane)).collect();
        self.mend_page("changing messages", &batch, &everything(), mend).await
    }

    /// Walks the dead rows of a selection, oldest first, and redrives or discards them in bounded steps.
    pub(crate) async fn mend(
        &self,
        doing: &str,
        selection: &DeadSelection,
        mode: Mode,
        mend: Mend,
    ) -> Result<u64, Error> {
        let glob = match selection {
            DeadSelection::EventType(glob) => Some(glob),
            DeadSelection::Ids(_) | DeadSelection::All => None,
        };
        let condition = match selection {
            DeadSelection::Ids(ids) => among(ids),
            DeadSelection::EventType(_) | DeadSelection::All => everything(),
        };
        Ok(self.walk_dead(doing, &condition, glob, mode, mend).await?.0)
    }

    /// Deletes dead rows that were given up longer ago than an age.
    pub(crate) async fn purge_dead(&self, older_than: Duration, most: usize) -> Result<Deleted, Error> {
        let age = micros(older_than);
        let condition = Literal::made(format!(
            "COALESCE(t.processed_at, t.updated_at) < NOW(6) - INTERVAL {age} MICROSECOND"
        ));
        let (rows, found) =
            self.walk_dead("purging", &condition, None, Mode::UpTo(most as u64), Mend::Purge).await?;
        Ok(Deleted::out_of(found, usize::try_from(rows).unwrap_or(most)))
    }

    /// Returns how many rows were changed, and how many were tried.
    async fn walk_dead(
        &self,
        doing: &str,
        condition: &Literal,
        glob: Option<&Glob>,
        mode: Mode,
        mend: Mend,
    ) -> Result<(u64, usize), Error> {
        let (mut mended, mut tried, mut after) = (0, 0, Uuid::nil());
        let most = match mode {
            Mode::DryRun => u64::MAX,
            Mode::UpTo(most) => most,
        };
        while mended < most {
            let (mut dead, last) = self.dead_page(doing, after, condition, glob).await?;
            let left = usize::try_from(most - mended).unwrap_or(usize::MAX);
            let cut = dead.len() > left;
            dead.truncate(left);
            tried += dead.len();
            mended += match mode {
                Mode::DryRun => dead.len() as u64,
                Mode::UpTo(_) => {
                    let batch: Vec<_> = dead.iter().map(|dead| (dead.id, dead.lane)).collect();
                    self.mend_page(doing, &batch, condition, mend).await?
                }
            };
            let Some(last) = last.filter(|_| !cut) else {
                // Somebody else may have mended some of the page: go on behind it.
                match dead.last().filter(|_| cut && mended < most) {
                    Some(dead) => after = dead.id,
                    None => break,
                }
                continue;
            };
            after = last;
        }
        Ok((mended, tried))
    }

    /// A page of dead rows that match, and the last one looked at unless there are no more.
    async fn dead_page(
        &self,
        doing: &str,
        after: Uuid,
        condition: &Literal,
        glob: Option<&Glob>,
    ) -> Result<(Vec<Dead>, Option<Uuid>), Error> {
        let values = [("behind", behind(after)), ("condition", condition.clone()), ("most", limit(PAGE))];
        let rows = self.run(Use::Other, doing, &self.sql.dead.bind(&values)).await?;
        let dead = |row: &Row| {
            Ok::<_, Failure>(Dead {
                id: get_uuid(row, "id")?,
                lane: lane(get(row, "lane")?),
                event_type: lossy(get(row, "event_type")?),
            })
        };
        let dead = rows.iter().map(dead).collect::<Result<Vec<_>, _>>();
        let mut dead = dead.map_err(|failure| self.error(doing, failure))?;
        let last = dead.last().map(|dead| dead.id).filter(|_| rows.len() == PAGE);
        dead.retain(|dead| glob.is_none_or(|glob| glob.matches(&dead.event_type)));
        Ok((dead, last))
    }

    async fn mend_page(
        &self,
        doing: &str,
        batch: &[(Uuid, Lane)],
        condition: &Literal,
        mend: Mend,
    ) -> Result<u64, Error> {
        if batch.is_empty() {
            return Ok(0);
        }
        let mut tries = 0;
        loop {
            tries += 1;
            let mut session = self.session(Use::Other, doing).await?;
            let mended = self.mend_in(&mut session, batch, condition, mend).await;
            match session.done(mended).await {
                Err(failure) if failure.code() == Some(DEADLOCK) && tries < TRIES => {}
                mended => {
                    self.waker.wake();
                    return mended.map_err(|failure| self.error(doing, failure));
                }
            }
        }
    }

    /// Locks the lanes, then the rows, as a settle does, and changes the rows that are still eligible.
    async fn mend_in(
        &self,
        session: &mut Session,
        batch: &[(Uuid, Lane)],
        condition: &Literal,
        mend: Mend,
    ) -> Result<u64, Failure> {
        let (eligible, change) = match mend {
            Mend::Redrive => ("t.status = -1", &self.sql.redrive),
            Mend::Discard | Mend::Purge => ("t.status = -1", &self.sql.discard),
            Mend::Cancel => ("t.status = 0", &self.sql.cancel),
            Mend::Retry => ("t.status = 0 AND t.next_attempt_at > NOW(6)", &self.sql.retry),
            Mend::Replay => ("t.status = 1", &self.sql.replay),
            Mend::DeleteProcessed => ("t.status = 1", &self.sql.delete_processed),
        };
        let affects_relays = !matches!(mend, Mend::DeleteProcessed);
        let lanes: BTreeSet<_> = batch.iter().map(|(_, lane)| *lane).filter(|_| affects_relays).collect();
        let lock_lanes = self.sql.mend_lock_lanes.bind(&[("lanes", stored(&lanes))]);
        let rows = list(batch.iter().map(|(id, _)| row(*id)));
        let skip = if matches!(mend, Mend::Purge) { "SKIP LOCKED" } else { "" };
        let skip = Literal::made(skip.to_owned());
        let eligible = Literal::made(eligible.to_owned());
        let values =
            [("rows", rows), ("eligible", eligible), ("condition", condition.clone()), ("skip", skip)];
        let lock_rows = self.sql.mend_lock_rows.bind(&values);
        let locked = session.rows_of(&format!("START TRANSACTION;{lock_lanes};{lock_rows}"), 2).await?;
        let (mut ids, mut revised, mut fenced) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for locked in &locked {
            ids.push(get_uuid(locked, "id")?);
            let lane = lane(get(locked, "lane")?);
            if !matches!(mend, Mend::Discard | Mend::Purge | Mend::DeleteProcessed)
                || get::<bool>(locked, "parks")?
            {
                revised.insert(lane);
            }
            if matches!(mend, Mend::Cancel) && !get::<bool>(locked, "waits")? {
                fenced.insert(lane);
            }
        }
        if ids.is_empty() {
            session.ask("COMMIT").await?;
            return Ok(0);
        }
        let change =
            change.bind(&[("rows", list(ids.iter().map(|id| row(*id)))), ("error", text(CANCELLED))]);
        let mut revise = self.sql.mend_revise.bind(&[("lanes", stored(&revised))]);
        if !fenced.is_empty() {
            revise = format!("{revise};{}", self.sql.fence_old_relays.bind(&[("lanes", stored(&fenced))]));
        }
        let answers = match session.ask(&format!("{change};{revise};COMMIT")).await {
            Err(failure) if failure.is_invalid_stored_json() => {
                session.ask(&format!("{WITHOUT_CHECKS}{change};{revise};COMMIT")).await?
            }
            answers => answers?,
        };
        Ok(answers.first().map_or(0, |answer| answer.affected))
    }
}

fn stored(lanes: &BTreeSet<Lane>) -> Literal {
    list(lanes.iter().map(|lane| int(lane.0)))
}

fn everything() -> Literal {
    Literal::made("TRUE".to_owned())
}

fn among(ids: &[MessageId]) -> Literal {
    Literal::made(format!("t.id IN ({})", list(ids.iter().map(|id| uuid(*id.as_uuid()))).as_sql()))
}
