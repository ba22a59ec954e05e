//! Remembers where a lane has only uncommitted rows, so that not every poll crosses them.
//!
//! A *gap* is the start of a lane, up to a *landmark*: an entry that a snapshot could not see, like all before it. A poll lists
//! only the rows from the landmark on. If it sees none that the relay lacks, it reports the lane as empty. Otherwise it reads
//! the whole lane, because any row in the gap may have been committed and precede them. So a gap never changes the order.
//!
//! A commit of the landmark's transaction is seen at once. That of another in the gap is found by the next row of the lane, or
//! when it is the lane's turn to be read again.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::dialect::Selection;
use posthaste::{Keys, Lane, Position, ReadRequest};
use tokio::time::Instant;

use crate::connection::{Session, first};
use crate::error::Failure;
use crate::read::rows::decode::{RowId, take};
use crate::table::value::{int, lane};
use crate::table::{MAX_ARMS, Order, Table, statements};

/// Landmarks are looked for after a read that took this long although it reached the end of its lanes.
const SLOW_READ: Duration = Duration::from_millis(20);
/// The minimum time between searches for landmarks, and before a gap is read again.
const INTERVAL: Duration = Duration::from_secs(1);
/// The gaps are read again in this many turns.
const TURNS: usize = 8;
/// After a turn, the next one waits this many times as long as it took.
const REST_FACTOR: u32 = 4;

statements! { struct Sql { landmark, explain_tail } }

#[derive(Clone, Copy)]
struct Gap {
    after: Option<Position>,
    landmark: Position,
    revision: i64,
    read_at: Instant,
}

#[derive(Default)]
struct State {
    /// The lanes that may have many uncommitted rows, each with its newest landmark and its gap.
    crowded: HashMap<Lane, (Position, Option<Gap>)>,
    is_slow: bool,
    searched_at: Option<Instant>,
    rests_until: Option<Instant>,
}

pub(super) struct Gaps {
    sql: Sql,
    state: Mutex<State>,
}

/// How one read treats the crowded lanes.
pub(super) struct Crossing {
    pub(super) crowded: Vec<Lane>,
    /// By the index of a scan that may skip its gap: the position before the landmark, and the revision of the gap.
    pub(super) tails: HashMap<usize, (Position, i64)>,
    /// Whether some gaps are read again because it is their turn.
    has_turn: bool,
    began: Instant,
}

impl Gaps {
    pub(super) fn new(table: &Table) -> Self {
        Self { sql: Sql::new(&table.name), state: Mutex::default() }
    }

    /// Must precede the snapshot, so that the rows of a gap are older than it.
    pub(super) async fn plan(
        &self,
        session: &mut Session,
        order: Order,
        selection: &Selection<'_>,
    ) -> Result<Option<Crossing>, Failure> {
        let request = selection.read;
        let is_bounded =
            matches!(request.keys, Keys::Only(_)) || request.scans.iter().any(|it| it.until.is_some());
        if !selection.may_postpone || is_bounded {
            return Ok(None);
        }
        if self.is_search_due() {
            self.find_landmarks(session, order, request).await?;
        }
        let (state, began) = (self.lock(), Instant::now());
        let (mut crowded, mut gaps) = (Vec::new(), Vec::new());
        for (index, scan) in request.scans.iter().enumerate() {
            let Some((_, gap)) = state.crowded.get(&scan.lane) else { continue };
            crowded.push(scan.lane);
            let covers = |gap: &Gap| gap.after <= scan.after && scan.after < Some(gap.landmark);
            gaps.extend(gap.filter(covers).map(|gap| (index, gap)));
        }
        gaps.sort_unstable_by_key(|(_, gap)| gap.read_at);
        let has_turn = state.rests_until <= Some(began)
            && gaps.first().is_some_and(|(_, oldest)| began >= oldest.read_at + INTERVAL);
        let in_turn = if has_turn { gaps.len().div_ceil(TURNS) } else { 0 };
        let tails = gaps.into_iter().skip(in_turn).map(|(index, Gap { landmark, revision, .. })| {
            (index, (Position { minor: landmark.minor.saturating_sub(1), ..landmark }, revision))
        });
        Ok(Some(Crossing { crowded, tails: tails.collect(), has_turn, began }))
    }

    fn is_search_due(&self) -> bool {
        let state = self.lock();
        (state.is_slow || !state.crowded.is_empty())
            && state.searched_at.is_none_or(|at| at.elapsed() >= INTERVAL)
    }

    async fn find_landmarks(
        &self,
        session: &mut Session,
        order: Order,
        request: &ReadRequest,
    ) -> Result<(), Failure> {
        let mut found = HashMap::new();
        for scans in request.scans.chunks(MAX_ARMS) {
            let arms = scans.iter().map(|scan| {
                order.bind(
                    &self.sql.landmark,
                    &[("lane", int(scan.lane.0)), ("range", order.between(scan.after, None))],
                )
            });
            let arms = arms.collect::<Vec<_>>().join(" UNION ALL ");
            for mut row in session
                .rows_at(&format!("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;{arms}"), 1)
                .await?
            {
                found.insert(lane(take(&mut row, 0)?), RowId::decode(&mut row)?.position);
            }
        }
        // Without pushdown, as on a partitioned table, MariaDB would cross all later lanes for each gap.
        if let Some((lane, landmark)) = found.iter().next().filter(|_| session.server().is_mariadb) {
            let values = [("lane", int(lane.0)), ("range", order.between(Some(*landmark), None))];
            let plan = session.rows(&order.bind(&self.sql.explain_tail, &values)).await?;
            if !first::<Option<String>>(&plan, "Extra")?.is_some_and(|it| it.contains("index condition")) {
                found.clear();
            }
        }
        let mut state = self.lock();
        state.searched_at = Some(Instant::now());
        for scan in &request.scans {
            let gap = state.crowded.remove(&scan.lane).and_then(|(_, gap)| gap);
            state.crowded.extend(found.get(&scan.lane).map(|landmark| (scan.lane, (*landmark, gap))));
        }
        Ok(())
    }

    /// Notes what a snapshot has shown. `listed` has, for each scan that was read in full, its lane's revision and its first row.
    pub(super) fn record(
        &self,
        crossing: &Crossing,
        request: &ReadRequest,
        listed: impl Iterator<Item = (usize, i64, Option<Position>)>,
        has_ended: bool,
    ) {
        let (mut state, now) = (self.lock(), Instant::now());
        state.is_slow = has_ended && now >= crossing.began + SLOW_READ;
        if crossing.has_turn {
            state.rests_until = Some(now + (now - crossing.began) * REST_FACTOR);
        }
        for (index, revision, first) in listed {
            let scan = &request.scans[index];
            let Some((newest, old)) = state.crowded.remove(&scan.lane) else { continue };
            let landmarks = old.map(|gap| gap.landmark).into_iter().chain([newest]);
            let landmark =
                landmarks.filter(|it| scan.after < Some(*it) && first.is_none_or(|first| *it < first)).max();
            let gap = landmark.map(|landmark| Gap { after: scan.after, landmark, revision, read_at: now });
            state.crowded.extend(gap.map(|gap| (scan.lane, (newest, Some(gap)))));
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
