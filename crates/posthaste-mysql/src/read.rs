//! Reading records: first where they stand, then the rows, all seen in one snapshot.
//!
//! Where little is pending, `pending.rs` reads it in another way. Where the last read found little, a probe goes before the page: that
//! costs less than a page in which most lanes are empty.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering;

use posthaste::dialect::revision_in_epoch;
use posthaste::{DueRecords, Error, Lane, Page, Position, ReadRequest, Scan};

use crate::connection::{Session, Use, get, nothing_came_back};
use crate::error::Failure;
use crate::page::{Filling, Looked, Sight, Spot};
use crate::row::{to_looked, to_spot};
use crate::rows::{CHUNK, largest, wanted};
use crate::store::Inner;
use crate::value::{Literal, bytes, int, lane, limit, list, time};

const DOING: &str = "reading";
/// The most scans that one statement reads.
const SCANS: usize = 128;
/// The fewest due rows of a lane that are looked at, at first and before a page is left without.
const LEAST_DUE: usize = 32;
const ENOUGH_DUE: usize = 1_024;
const MOST_DUE: usize = 16_384;

/// What a lane has, as a probe has found it.
struct Probed {
    revision: i64,
    ready: bool,
    due: bool,
}

impl Inner {
    pub(crate) async fn read(&self, request: &ReadRequest) -> Result<Page, Error> {
        if request.scans.is_empty() {
            return Ok(Page::default());
        }
        let mut session = self.session(Use::Read, DOING).await?;
        session.require_primary();
        let epoch = session.epoch();
        let read = match self.read_in(&mut session, request).await {
            Ok(page) => self.reload_truncated(&mut session, page).await,
            failed => failed,
        };
        let mut page = session.done(read).await.map_err(|failure| self.error(DOING, failure))?;
        page.reached.iter_mut().for_each(|it| it.revision = revision_in_epoch(it.revision, epoch));
        self.reads_find_much.store(page.records.len() >= request.scans.len(), Ordering::Relaxed);
        Ok(page)
    }

    async fn read_in(&self, session: &mut Session, request: &ReadRequest) -> Result<Page, Failure> {
        if let Some(page) = self.read_pending(session, request).await? {
            return Ok(page);
        }
        let mut scans: Vec<_> = (0..request.scans.len()).collect();
        if scans.len() > SCANS || !self.reads_find_much.load(Ordering::Relaxed) {
            let probed = self.probe(session, request).await?;
            scans.retain(|scan| probed.get(&request.scans[*scan].lane).is_some_and(|it| it.ready));
            if scans.is_empty() && !probed.values().any(|it| it.due) {
                let mut filling = Filling::new(request, Sight { rows: 0, due: 0 });
                filling.set_revisions(|lane| probed.get(&lane).map(|it| it.revision));
                return Ok(filling.page(HashMap::new()));
            }
        }
        let left = scans.split_off(scans.len().min(SCANS));
        // What is passed over may fill the page: then look further, in a new snapshot and so from the start.
        let (near, far) = sights(request);
        let mut filling = self.see(session, request, &scans, near).await?;
        if filling.is_short() && near != far {
            filling = self.see(session, request, &scans, far).await?;
        }
        filling.leave(left);
        self.finish(session, filling).await
    }

    /// Completes a page with what was held back, and with the payloads that were left out.
    pub(crate) async fn finish(
        &self,
        session: &mut Session,
        mut filling: Filling<'_>,
    ) -> Result<Page, Failure> {
        let deferred = filling.take_due();
        let payloads = self.read_payloads(session, &deferred).await?;
        Ok(filling.page(payloads))
    }

    /// Finds out which lanes have something, by a statement of its own.
    async fn probe(
        &self,
        session: &mut Session,
        request: &ReadRequest,
    ) -> Result<BTreeMap<Lane, Probed>, Failure> {
        let lanes: BTreeSet<_> = request.scans.iter().map(|scan| scan.lane).collect();
        let probe = self.sql.probe.bind(&[("lanes", lanes_of(lanes))]);
        let (mut probed, mut held) = (BTreeMap::new(), Vec::new());
        for row in session.rows(&probe).await? {
            let of_lane = lane(get(&row, "lane")?);
            let ready = get::<Option<i64>>(&row, "ready")?.is_some();
            if get::<bool>(&row, "held")? {
                held.push(of_lane);
            }
            probed.insert(of_lane, Probed { revision: get(&row, "revision")?, ready, due: false });
        }
        held.retain(|lane| asks_for_due(request, *lane));
        if !held.is_empty() {
            for of_lane in self.probe_due(session, &held).await? {
                if let Some(lane) = probed.get_mut(&of_lane) {
                    lane.due = true;
                }
            }
        }
        Ok(probed)
    }

    /// Which of these lanes hold back something that is due.
    async fn probe_due(&self, session: &mut Session, lanes: &[Lane]) -> Result<Vec<Lane>, Failure> {
        let arms = lanes.iter().map(|lane| self.sql.probe_due.bind(&[("lane", int(lane.0))]));
        let rows = session.rows(&arms.collect::<Vec<_>>().join(" UNION ALL ")).await?;
        rows.iter().map(|row| Ok(lane(get(row, "lane")?))).collect()
    }

    /// Looks at the table in one snapshot, and in another one if a row had to be put right first.
    async fn see<'a>(
        &self,
        session: &mut Session,
        request: &'a ReadRequest,
        scans: &[usize],
        sight: Sight,
    ) -> Result<Filling<'a>, Failure> {
        let filling = self.see_once(session, request, scans, sight).await?;
        if filling.strays.is_empty() {
            return Ok(filling);
        }
        session.ask(&self.sql.put_right.bind(&[("ids", list(filling.strays))])).await?;
        self.see_once(session, request, scans, sight).await
    }

    /// Looks at the lanes and where something ready stands in them, then at what is due, and then at the rows in those places.
    async fn see_once<'a>(
        &self,
        session: &mut Session,
        request: &'a ReadRequest,
        scans: &[usize],
        sight: Sight,
    ) -> Result<Filling<'a>, Failure> {
        let lanes = lanes_of(request.scans.iter().map(|scan| scan.lane));
        let mut statements =
            vec![self.sql.begin_read.text().clone(), self.sql.read_lanes.bind(&[("lanes", lanes)])];
        if !scans.is_empty() {
            let arms = scans.iter().map(|scan| self.places_of(*scan, &request.scans[*scan], sight));
            statements.push(arms.collect::<Vec<_>>().join(" UNION ALL "));
        }
        // Before them answer the two that begin the transaction.
        let mut answers = session.ask(&statements.join(";")).await?.into_iter().skip(2);
        let (mut revisions, mut held) = (HashMap::new(), Vec::new());
        for row in answers.next().ok_or_else(nothing_came_back)?.rows {
            let of_lane = lane(get(&row, "lane")?);
            revisions.insert(of_lane, get(&row, "revision")?);
            if get::<bool>(&row, "held")? && asks_for_due(request, of_lane) {
                held.push(of_lane);
            }
        }
        let spots = answers.next().map(|answer| answer.rows).unwrap_or_default();
        let mut spots = spots.into_iter().map(to_spot).collect::<Result<Vec<_>, _>>()?;
        spots.sort_unstable_by_key(|spot| (spot.scan, spot.position));

        let mut filling = Filling::new(request, sight);
        filling.set_revisions(|lane| revisions.get(&lane).copied());
        if !held.is_empty() {
            filling.hold(self.read_due(session, request, held, sight).await?);
        }
        let left = self.read_places(session, &mut filling, &spots).await?;
        session.ask("COMMIT").await?;
        filling.end(scans);
        filling.leave(left.iter().map(|spot| spot.scan));
        Ok(filling)
    }

    /// Fills a page with the rows in these places, those of a scan in order. Returns the places that it had no room for.
    async fn read_places<'s>(
        &self,
        session: &mut Session,
        filling: &mut Filling<'_>,
        spots: &'s [Spot],
    ) -> Result<&'s [Spot], Failure> {
        // More each time, for where most is passed over.
        let (mut left, mut most) = (spots, enough(filling.request).max(2 * CHUNK));
        while !left.is_empty() && !filling.is_full() {
            let (part, behind) = left.split_at(filling.up_to(most, left));
            let new: Vec<_> = part.iter().filter(|it| !filling.is_in_hand(it.position)).copied().collect();
            let mut rows = self.read_rows(session, filling.request, &new).await?;
            filling.fill(
                part.iter().map(|spot| spot.with(rows.remove(&(spot.position.minor, spot.created_ts)))),
            );
            (left, most) = (behind, most.saturating_mul(2));
        }
        Ok(left)
    }

    /// Where the ready rows of a scan stand.
    fn places_of(&self, number: usize, scan: &Scan, sight: Sight) -> String {
        self.sql.places.bind(&[
            ("scan", int(number as u64)),
            ("lane", int(scan.lane.0)),
            ("stretch", stretch(scan.after, scan.until)),
            ("most", limit(sight.rows)),
        ])
    }

    /// What was held back in these lanes and is due.
    async fn read_due(
        &self,
        session: &mut Session,
        request: &ReadRequest,
        lanes: Vec<Lane>,
        sight: Sight,
    ) -> Result<Vec<Looked>, Failure> {
        let largest = largest(request, lanes.len().saturating_mul(sight.due));
        let arm = |lane: Lane| self.sql.due_arm.bind(&[("lane", int(lane.0)), ("most", limit(sight.due))]);
        let arms = union(lanes.into_iter().map(arm));
        let due =
            self.sql.due.bind(&[("arms", arms), ("largest", largest), ("wanted", wanted(&request.keys))]);
        session.rows(&due).await?.into_iter().map(to_looked).collect()
    }
}

/// As many rows as a page may have, and a few more because some are passed over.
fn enough(request: &ReadRequest) -> usize {
    request.max_rows.saturating_add(request.max_rows / 8).saturating_add(64)
}

/// How much to look at, at first and where that brings too little.
fn sights(request: &ReadRequest) -> (Sight, Sight) {
    let scanned = request.max_scanned.saturating_add(1);
    let near =
        Sight { rows: enough(request).saturating_add(request.in_hand.len()).min(scanned), due: LEAST_DUE };
    (near, Sight { rows: scanned, due: request.max_scanned.clamp(ENOUGH_DUE, MOST_DUE) })
}

/// Whether due rows of a lane are asked for.
pub(crate) fn asks_for_due(request: &ReadRequest, lane: Lane) -> bool {
    request.scans.iter().any(|scan| scan.lane == lane && scan.due != DueRecords::Skip)
}

fn lanes_of(lanes: impl IntoIterator<Item = Lane>) -> Literal {
    list(lanes.into_iter().map(|lane| int(lane.0)))
}

fn union(arms: impl Iterator<Item = String>) -> Literal {
    Literal::made(arms.collect::<Vec<_>>().join(" UNION ALL "))
}

/// The condition that a row lies behind one position, and not behind another.
fn stretch(after: Option<Position>, until: Option<Position>) -> Literal {
    let mut conditions = vec!["TRUE".to_owned()];
    if let Some(after) = after.filter(|after| after.major >= 0) {
        let Some(at) = stored(after.major) else { return Literal::made("FALSE".to_owned()) };
        let (at, id) = (at.as_sql(), bytes(&after.minor.to_be_bytes()));
        if after.major > 0 {
            conditions.push(format!("t.created_at >= {at}"));
        }
        // What is at 0 may be the date 0000-00-00, which stands before that.
        conditions.push(format!("(t.created_at > {at} OR t.id > {})", id.as_sql()));
    }
    if let Some(until) = until {
        if until.major < 0 {
            return Literal::made("FALSE".to_owned());
        }
        if let Some(at) = stored(until.major) {
            let (at, id) = (at.as_sql(), bytes(&until.minor.to_be_bytes()));
            conditions
                .push(format!("t.created_at <= {at} AND (t.created_at < {at} OR t.id <= {})", id.as_sql()));
        }
    }
    Literal::made(conditions.join(" AND "))
}

/// A time that the column can hold; every stored one is earlier than what it cannot.
fn stored(micros: i64) -> Option<Literal> {
    /// The end of TIMESTAMP on all servers but the newest, which none of them comes near to.
    const LATEST: i64 = 2_147_483_647_999_999;
    (micros <= LATEST).then(|| time(micros))
}
