//! Reads a page lane by lane in one snapshot: first index entries, then the rows that the page needs.
//!
//! If rows may be blocked or excluded, the entries come with their keys, so that such rows are skipped without being
//! loaded.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};

use mysql_async::Row;
use posthaste::dialect::{DueSearch, PageBuilder, Selection};
use posthaste::{Fetched, Key, Keys, Lane, MessageId, Position, ReadRequest};
use uuid::Uuid;

use crate::connection::{Session, get, missing_result};
use crate::error::Failure;
use crate::read::rows::decode::{RowId, take};
use crate::read::rows::loader::{RowLoader, Rows, decode_rows};
use crate::read::snapshot::gaps::{Crossing, Gaps};
use crate::read::snapshot::schedule::{Cursor, Schedule, ScheduleSql};
use crate::table::value::{Literal, int, lane, limit, list, uuid};
use crate::table::{MAX_ARMS, Order, Table, statements};

const KEY_COLUMNS: &str =
    ", t.aggregate_type, t.aggregate_id, CRC32(t.aggregate_id) + 31 * CRC32(t.aggregate_type) AS hash";
/// `MariaDB` checks the end of a range on uncommitted entries only with index condition pushdown, which needs a column outside
/// the index. Otherwise each scan crosses those of all later lanes.
const UNINDEXED_COLUMN: &str = ", t.tombstone";

statements! { struct Sql { any_scheduled, probe_lanes, lane_revisions, ready_entries, repair_created_ts } }

/// Reads a page lane by lane in one snapshot.
pub(crate) struct SnapshotScanner {
    sql: Sql,
    schedule_sql: ScheduleSql,
    rows: RowLoader,
    gaps: Gaps,
    /// Whether the last read returned at least as many records as it scanned lanes, and no key had a scheduled row.
    is_busy: AtomicBool,
}

/// One query for the entries of unscheduled rows.
struct Listing {
    /// The scans, by their index in the request, and where each starts.
    scans: Vec<(usize, Option<Position>)>,
    /// The limit for each scan.
    limit: usize,
    with_keys: bool,
}

/// The results of the first round trip.
struct Overview {
    revisions: HashMap<Lane, i64>,
    /// The lanes known to have no unscheduled row, and those that have a pending scheduled row.
    empty: HashSet<Lane>,
    scheduled: HashSet<Lane>,
    has_blockers: bool,
    /// The result of the first listing, if it was part of that round trip.
    entries: Option<Vec<Row>>,
}

struct Entry {
    scan: usize,
    id: RowId,
    key: Option<Key>,
}

/// The result of reading one snapshot.
pub(crate) struct Snapshot {
    pub(crate) fetched: Fetched,
    pub(crate) deferred: Vec<MessageId>,
    /// The unscheduled rows, each with the index of its scan.
    pub(crate) listed: Vec<(usize, Position)>,
}

impl SnapshotScanner {
    pub(crate) fn new(table: &Table) -> Self {
        Self {
            sql: Sql::new(&table.name),
            schedule_sql: ScheduleSql::new(&table.name),
            rows: RowLoader::new(&table.name),
            gaps: Gaps::new(table),
            is_busy: AtomicBool::new(false),
        }
    }

    /// Reads a page, and leaves the COMMIT to the caller. Reads again if it had to repair the `created_ts` of a row.
    pub(crate) async fn read(
        &self,
        session: &mut Session,
        order: Order,
        selection: &Selection<'_>,
    ) -> Result<Snapshot, Failure> {
        let mut mismatched_ids = Vec::new();
        let found = self.read_once(session, order, selection, &mut mismatched_ids).await?;
        if mismatched_ids.is_empty() {
            return Ok(found);
        }
        session.query("COMMIT").await?;
        let ids = list(mismatched_ids.drain(..).map(uuid));
        session.query(&self.sql.repair_created_ts.bind(&[("ids", ids)])).await?;
        self.read_once(session, order, selection, &mut mismatched_ids).await
    }

    async fn read_once(
        &self,
        session: &mut Session,
        order: Order,
        selection: &Selection<'_>,
        mismatched_ids: &mut Vec<Uuid>,
    ) -> Result<Snapshot, Failure> {
        let request = selection.read;
        // One more entry shows whether the scan has reached its end.
        let scan_limit = request.max_scanned.saturating_add(1);
        let mut listing = Listing {
            scans: request.scans.iter().map(|scan| scan.after).enumerate().collect(),
            limit: selection.lookahead().saturating_add(request.in_hand.len()).min(scan_limit),
            with_keys: request.keys != Keys::Except(Vec::new()),
        };
        let crossing = self.gaps.plan(session, order, selection).await?;
        let crowded = crossing.as_ref().map_or(&[][..], |crossing| &crossing.crowded);
        let Overview { revisions, empty, scheduled, has_blockers, entries } =
            self.begin(session, order, request, &listing, crowded).await?;
        let mut quiet = match &crossing {
            Some(crossing) => self.quiet_lanes(session, order, selection, crossing, &revisions).await?,
            None => HashSet::new(),
        };
        let entries = entries.filter(|_| listing.with_keys || !has_blockers);
        listing.with_keys |= has_blockers;

        let (mut search, may_be_due) = (DueSearch::new(selection), !scheduled.is_empty());
        let mut schedule = Schedule::new(&self.schedule_sql, order, session, scheduled);
        if may_be_due {
            search.run(&mut schedule).await?;
        }
        let mut page = search.page();
        for (lane, revision) in &revisions {
            page.set_revision(*lane, *revision);
        }

        let mut loader = PageLoader {
            scanner: self,
            order,
            selection,
            schedule,
            search,
            page,
            has_blockers,
            mismatched_ids,
            listed: Vec::new(),
        };
        let due: Vec<_> = loader.search.chosen().map(|(id, ..)| id).collect();
        for row in loader.load(&due).await?.into_values() {
            // A row in the gap may precede this one.
            quiet.remove(&row.record.lane);
            loader.page.add_due(row.loaded());
        }
        quiet.extend(empty);
        for (scan, _) in listing.scans.extract_if(.., |(scan, _)| quiet.contains(&request.scans[*scan].lane))
        {
            loader.page.end(scan);
        }
        listing.scans.truncate(MAX_ARMS);
        let scans = loader.scan(&listing, entries).await?;
        if loader.page.is_short() && listing.limit < scan_limit {
            loader.scan(&Listing { scans, limit: scan_limit - listing.limit, with_keys: true }, None).await?;
        }
        let ((fetched, deferred), listed) = (loader.search.finish(loader.page), loader.listed);
        let is_busy = !has_blockers && fetched.page.records.len() >= request.scans.len();
        self.is_busy.store(is_busy, Ordering::Relaxed);
        if let Some(crossing) = &crossing {
            let firsts: HashMap<_, _> = listed.iter().rev().copied().collect();
            let seen = listing.scans.iter().map(|&(scan, _)| {
                (
                    scan,
                    revisions.get(&request.scans[scan].lane).copied().unwrap_or(0),
                    firsts.get(&scan).copied(),
                )
            });
            let has_ended = listing.scans.iter().all(|(scan, _)| fetched.page.reached[*scan].end);
            self.gaps.record(crossing, request, seen, has_ended);
        }
        Ok(Snapshot { fetched, deferred, listed })
    }

    /// The lanes that have no row after their gap, apart from those that the relay has.
    async fn quiet_lanes(
        &self,
        session: &mut Session,
        order: Order,
        selection: &Selection<'_>,
        crossing: &Crossing,
        revisions: &HashMap<Lane, i64>,
    ) -> Result<HashSet<Lane>, Failure> {
        let (request, mut quiet, mut scans) = (selection.read, HashSet::new(), Vec::new());
        for (scan, (after, revision)) in &crossing.tails {
            if revisions.get(&request.scans[*scan].lane) == Some(revision) {
                quiet.insert(request.scans[*scan].lane);
                scans.push((*scan, Some(*after)));
            }
        }
        for scans in scans.chunks(MAX_ARMS) {
            let listing =
                Listing { scans: scans.to_vec(), limit: request.in_hand.len() + 1, with_keys: false };
            for mut row in session.rows(&self.listing(session, order, request, &listing)).await? {
                let scan: usize = take(&mut row, 0)?;
                if !selection.is_in_hand(RowId::decode(&mut row)?.position) {
                    quiet.remove(&request.scans[scan].lane);
                }
            }
        }
        Ok(quiet)
    }

    /// Starts the snapshot. After a full page it lists all lanes at once; otherwise probing for empty lanes is cheaper.
    async fn begin(
        &self,
        session: &mut Session,
        order: Order,
        request: &ReadRequest,
        listing: &Listing,
        crowded: &[Lane],
    ) -> Result<Overview, Failure> {
        let probes =
            request.scans.len() > MAX_ARMS || !crowded.is_empty() || !self.is_busy.load(Ordering::Relaxed);
        let sql = &self.sql;
        let lanes = [
            ("lanes", list(request.scans.iter().map(|scan| int(scan.lane.0)))),
            // A list cannot be empty.
            ("crowded", list(crowded.iter().map(|lane| int(lane.0)).chain([int(-1)]))),
        ];
        let mut statements = vec![self.rows.begin_snapshot.text(), sql.any_scheduled.text()];
        if probes {
            statements.push(sql.probe_lanes.bind(&lanes));
        } else {
            statements
                .extend([sql.lane_revisions.bind(&lanes), self.listing(session, order, request, listing)]);
        }
        let mut results = session.query(&statements.join(";")).await?;
        let entries = if probes { None } else { results.pop().map(|result| result.rows) };
        let [_, _, any_scheduled, lanes] = &results[..] else { return Err(missing_result()) };
        let (mut revisions, mut empty, mut scheduled) = (HashMap::new(), HashSet::new(), HashSet::new());
        let has_blockers = !any_scheduled.rows.is_empty();
        for row in &lanes.rows {
            let lane = lane(get(row, "lane")?);
            revisions.insert(lane, get(row, "revision")?);
            scheduled.extend(get::<bool>(row, "held")?.then_some(lane));
            empty.extend((probes && get::<Option<i64>>(row, "ready")?.is_none()).then_some(lane));
        }
        Ok(Overview { revisions, empty, scheduled, has_blockers, entries })
    }

    fn listing(&self, session: &Session, order: Order, request: &ReadRequest, listing: &Listing) -> String {
        let has_range =
            |&(scan, after): &(usize, Option<Position>)| after.or(request.scans[scan].until).is_some();
        let columns = if listing.with_keys {
            KEY_COLUMNS
        } else if session.server().is_mariadb && listing.scans.iter().any(has_range) {
            UNINDEXED_COLUMN
        } else {
            ""
        };
        let arm = |&(scan, after): &(usize, Option<Position>)| {
            let range = order.between(after, request.scans[scan].until);
            self.arm(order, (scan, request.scans[scan].lane), range, listing.limit, columns)
        };
        listing.scans.iter().map(arm).collect::<Vec<_>>().join(" UNION ALL ")
    }

    /// The query for the unscheduled entries of one scan, which is given by its index and lane.
    pub(super) fn arm(
        &self,
        order: Order,
        scan: (usize, Lane),
        range: Literal,
        max: usize,
        columns: &str,
    ) -> String {
        let values = [
            ("scan", limit(scan.0)),
            ("key_columns", Literal::raw(columns)),
            ("lane", int(scan.1.0)),
            ("range", range),
            ("limit", limit(max)),
        ];
        order.bind(&self.sql.ready_entries, &values)
    }
}

struct PageLoader<'a> {
    scanner: &'a SnapshotScanner,
    order: Order,
    selection: &'a Selection<'a>,
    schedule: Schedule<'a>,
    search: DueSearch<'a, Cursor, RowId>,
    page: PageBuilder<'a>,
    has_blockers: bool,
    mismatched_ids: &'a mut Vec<Uuid>,
    /// The unscheduled rows that the snapshot showed, each with the index of its scan.
    listed: Vec<(usize, Position)>,
}

impl PageLoader<'_> {
    async fn load(&mut self, ids: &[RowId]) -> Result<Rows, Failure> {
        if ids.is_empty() {
            return Ok(Rows::new());
        }
        self.mismatched_ids.extend(ids.iter().filter_map(RowId::id_if_mismatched));
        let lookups = self.scanner.rows.lookups(self.order, self.selection.read, ids, true).join(";");
        decode_rows(self.schedule.session.query(&lookups).await?)
    }

    /// Adds the rows of a listing to the page. Returns the scans that could continue, and from where.
    async fn scan(
        &mut self,
        listing: &Listing,
        result: Option<Vec<Row>>,
    ) -> Result<Vec<(usize, Option<Position>)>, Failure> {
        let rows = match result {
            Some(rows) => rows,
            None if listing.scans.is_empty() => Vec::new(),
            None => {
                let sql =
                    self.scanner.listing(self.schedule.session, self.order, self.selection.read, listing);
                self.schedule.session.rows(&sql).await?
            }
        };
        let mut entries = Vec::with_capacity(rows.len());
        for mut row in rows {
            let key = listing.with_keys.then(|| self.schedule.key(&mut row)).transpose()?;
            entries.push(Entry { scan: take(&mut row, 0)?, id: RowId::decode(&mut row)?, key });
        }
        entries.sort_by_key(|entry| (entry.scan, entry.id.position));
        self.listed.extend(entries.iter().map(|entry| (entry.scan, entry.id.position)));
        let mut rest = &entries[..];
        // Batches double in size, in case most rows are skipped.
        let mut size = self.selection.lookahead();
        while !rest.is_empty() {
            let end =
                rest.iter().enumerate().filter(|(_, entry)| self.may_need(entry)).nth(size).map(|it| it.0);
            let (batch, later) = rest.split_at(end.unwrap_or(rest.len()));
            self.add(batch).await?;
            (rest, size) = (later, size.saturating_mul(2));
        }
        let mut open = Vec::new();
        for &(scan, _) in &listing.scans {
            let [start, end] =
                [scan, scan + 1].map(|scan| entries.partition_point(|entry| entry.scan < scan));
            if end - start < listing.limit {
                self.page.end(scan);
            } else if self.page.is_open(scan) {
                open.push((scan, Some(entries[end - 1].id.position)));
            }
        }
        Ok(open)
    }

    fn may_need(&self, entry: &Entry) -> bool {
        self.page.capacity() > 0
            && self.page.is_open(entry.scan)
            && match &entry.key {
                Some(key) => self.page.wants(entry.id.position, key),
                None => !self.selection.is_in_hand(entry.id.position),
            }
    }

    /// The rows to load: those that may be needed, up to the limit of each key.
    fn needed(&self, entries: &[Entry]) -> Vec<RowId> {
        let mut counts = HashMap::<&Key, usize>::new();
        let mut ids = Vec::new();
        for entry in entries.iter().filter(|entry| self.may_need(entry)) {
            if let Some(key) = entry.key.as_ref().filter(|key| !key.aggregate_id().is_empty()) {
                let count = counts.entry(key).or_default();
                *count += 1;
                if *count > self.selection.read.max_per_key {
                    continue;
                }
            }
            ids.push(entry.id);
        }
        ids
    }

    async fn add(&mut self, entries: &[Entry]) -> Result<(), Failure> {
        if self.has_blockers {
            let mut keys: Vec<_> =
                entries.iter().filter(|it| self.may_need(it)).filter_map(|it| it.key.clone()).collect();
            keys.dedup();
            self.search.find_blockers(&mut self.schedule, &keys, &mut self.page).await?;
        }
        let mut rows = self.load(&self.needed(entries)).await?;
        for Entry { scan, id, key } in entries {
            let row = rows.remove(id);
            let Some(key) = key.as_ref().or(row.as_ref().map(|row| &row.record.aggregate)) else {
                self.page.skip(*scan, id.position);
                continue;
            };
            if self.page.visit(*scan, id.position, key) {
                match row {
                    Some(row) => self.page.push(*scan, row.loaded()),
                    None => self.page.stop(*scan),
                }
            }
        }
        Ok(())
    }
}
