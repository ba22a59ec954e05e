//! Reads a page with one statement, and so in one snapshot and one round trip. While rows are due, a search for them
//! precedes that statement.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use posthaste::dialect::{DueSearch, Selection, fill_payloads, may_be_encoded, revision_in_epoch};
use posthaste::{DueRecords, Error, Fetched, Key, Keys, MessageId, Page, Position};
use tokio::time::Instant;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::session::{Params, Purpose, Query, Session};
use crate::read::page::{Decoded, Decoder, payload_of};
use crate::read::ranges::{Range, ranges};
use crate::read::rewind::OVERLAP;
use crate::read::schedule::{Cursor, Schedule, Timestamp};
use crate::read::watermark::LockSnapshot;
use crate::store::handle::Inner;
use crate::table::value::{limit, sequence, sequences, stored_lane};

const OPERATION: &str = "reading";

/// How to read a page. It starts as cheap as the last read allows, and escalates when the result requires it.
struct Plan<'a> {
    selection: &'a Selection<'a>,
    search: DueSearch<'a, Cursor, Uuid>,
    has_searched: bool,
    expects_scheduled: bool,
    /// The limit on the ready rows of all scans.
    total_limit: usize,
}

impl Inner {
    pub(crate) async fn fetch(&self, selection: &Selection<'_>) -> Result<Fetched, Error> {
        let request = selection.read;
        if request.scans.is_empty() {
            return Ok(Fetched::new(Page::default()));
        }
        let mut plan = Plan {
            selection,
            search: DueSearch::new(selection),
            has_searched: request.scans.iter().all(|scan| scan.due == DueRecords::Skip),
            expects_scheduled: self.rows_wait.load(Ordering::Relaxed),
            total_limit: selection.lookahead().saturating_add(request.in_hand.len()),
        };
        if !plan.has_searched && self.rows_due.load(Ordering::Relaxed) {
            self.search(&mut plan).await?;
        }
        let largest_scan = request.max_scanned.saturating_add(1 + usize::from(OVERLAP));
        let all_scans = largest_scan.saturating_mul(request.scans.len());
        let decoded = loop {
            let decoded = self.read_page(&plan).await?;
            self.rows_wait.store(decoded.has_scheduled, Ordering::Relaxed);
            if decoded.has_scheduled && !plan.expects_scheduled {
                plan.expects_scheduled = true;
            } else if decoded.needs_search {
                self.search(&mut plan).await?;
            } else if decoded.is_short && plan.total_limit < all_scans {
                plan.total_limit = all_scans;
            } else {
                break decoded;
            }
        };
        let (mut fetched, deferred) = plan.search.finish(decoded.page);
        for reached in &mut fetched.page.reached {
            reached.firm = decoded.firm.map(Position::from_sequence);
            reached.revision = revision_in_epoch(reached.revision, decoded.epoch);
        }
        if !deferred.is_empty() {
            self.load_payloads(&mut fetched.page, &deferred).await?;
        }
        self.places.note(decoded.places);
        self.note_returned(&fetched.page);
        Ok(fetched)
    }

    /// A new connection may lead to another server, so it invalidates what earlier reads have learned.
    async fn read_session(&self) -> Result<Session, Error> {
        let session = self.session(Purpose::Read, OPERATION).await?;
        if session.is_new() {
            self.firm.reset();
            self.rewinds().restart();
        }
        Ok(session)
    }

    async fn search(&self, plan: &mut Plan<'_>) -> Result<(), Error> {
        let session = self.read_session().await?;
        let mut schedule = Schedule::new(self, &session, plan.selection);
        let result = plan.search.run(&mut schedule).await;
        self.rows_due.store(schedule.saw_rows(), Ordering::Relaxed);
        (plan.has_searched, plan.expects_scheduled) = (true, true);
        session.finish(result).map_err(|failure| self.error(OPERATION, failure))
    }

    async fn read_page<'a>(&self, plan: &Plan<'a>) -> Result<Decoded<'a>, Error> {
        let request = plan.selection.read;
        let ranges = ranges(request, self.rewinds().watermark());
        let (after, scan_limits): (Vec<_>, Vec<_>) =
            ranges.iter().map(|range| (range.after, limit(range.limit))).unzip();
        let (mut lanes, mut until, mut due_since) = (Vec::new(), Vec::new(), Vec::new());
        for (number, scan) in request.scans.iter().enumerate() {
            let since = plan.search.start(number).map_or(Timestamp::NEGATIVE_INFINITY, |cursor| cursor.time);
            lanes.push(stored_lane(scan.lane));
            until.push(scan.until.map_or(i64::MAX, sequence));
            due_since.push((!plan.has_searched && scan.due != DueRecords::Skip).then_some(since));
        }
        let (chosen, mut unblocking): (Vec<_>, Vec<_>) =
            plan.search.chosen().map(|(id, position, _)| (id, sequence(position))).collect();
        unblocking.extend(sequences(plan.selection.admitted));
        let in_hand = sequences(&request.in_hand);
        let (Keys::Only(keys) | Keys::Except(keys)) = &request.keys;
        let only = matches!(request.keys, Keys::Only(_));
        // The filter only saves payloads, and must not drop rows whose stored key differs from its decoded form.
        let (only, keys) =
            if only && keys.iter().any(may_be_encoded) { (false, &[][..]) } else { (only, &keys[..]) };
        let types: Vec<_> = keys.iter().map(Key::aggregate_type).collect();
        let ids: Vec<_> = keys.iter().map(Key::aggregate_id).collect();
        let largest = i32::try_from(request.max_bytes / plan.total_limit).unwrap_or(i32::MAX);
        let total_limit = limit(plan.total_limit);
        let params: Params<'_> = &[
            (&lanes, Type::INT2_ARRAY),
            (&after, Type::INT8_ARRAY),
            (&until, Type::INT8_ARRAY),
            (&due_since, Type::TIMESTAMPTZ_ARRAY),
            (&chosen, Type::UUID_ARRAY),
            (&in_hand, Type::INT8_ARRAY),
            (&only, Type::BOOL),
            (&types, Type::TEXT_ARRAY),
            (&ids, Type::TEXT_ARRAY),
            (&unblocking, Type::INT8_ARRAY),
            (&largest, Type::INT4),
            (&scan_limits, Type::INT8_ARRAY),
            (&total_limit, Type::INT8),
        ];
        let sql = if plan.expects_scheduled { &self.sql.fetch_due } else { &self.sql.fetch };
        self.execute(plan, &ranges, (sql, params)).await
    }

    /// Runs the page's statement. Now and then the same round trip first updates the visibility watermark.
    async fn execute<'a>(
        &self,
        plan: &Plan<'a>,
        ranges: &[Range],
        statement: Query<'_>,
    ) -> Result<Decoded<'a>, Error> {
        let session = self.read_session().await?;
        let now = Instant::now();
        let mut decoder = Decoder::new(self, plan.selection, plan.search.page());
        let table = self.table.qualified("");
        let look: Params<'_> = &[(&table, Type::TEXT)];
        let looks: [Query<'_>; 2] = [(&self.sql.last_issued, look), (&self.sql.holders, look)];
        let looks = if self.firm.is_due(now) { &looks[..] } else { &[] };
        let result = session.run_each(&self.begin_read, looks, statement, |row| decoder.add(&row)).await;
        // Noted while nobody else reads, so that looks are noted in their order.
        let result = result.and_then(|(answers, _)| {
            let mut read = decoder.finish(ranges, plan.total_limit)?;
            let (look, mut rewinds) = (LockSnapshot::of(&answers), self.rewinds());
            read.evidence.check_sequence(look.last_issued);
            if rewinds.detect(&read.evidence) {
                self.firm.reset();
            } else if !looks.is_empty() {
                self.firm.record_snapshot(&look, read.last_read, now);
            }
            self.firm.count_rows(read.rows);
            // What others look at later is newer than this snapshot.
            read.firm = self.firm.position();
            rewinds.set_watermark(read.firm, &read.evidence);
            read.epoch = rewinds.epoch();
            Ok(read)
        });
        session.finish(result).map_err(|failure| self.error(OPERATION, failure))
    }

    /// Loads the payloads that were left out because of their size.
    async fn load_payloads(&self, page: &mut Page, deferred: &[MessageId]) -> Result<(), Error> {
        let ids: Vec<_> = deferred.iter().map(|id| *id.as_uuid()).collect();
        let rows =
            self.run(Purpose::Read, OPERATION, &self.sql.payloads, &[(&ids, Type::UUID_ARRAY)]).await?;
        let rows: HashMap<_, _> = rows.iter().map(|row| (MessageId::from_stored(row.get(0)), row)).collect();
        fill_payloads(page, deferred, |id| payload_of(rows.get(&id)?, 1));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use posthaste::Record;
    use posthaste_testkit::record;

    use super::*;

    #[test]
    fn a_record_that_is_gone_before_its_payload_is_loaded_is_not_published_without_it() {
        let without = |label| Record { payload: None, ..record(label) };
        let records = vec![without("tombstone"), record("small"), without("large"), without("gone")];
        let ids: Vec<_> = records.iter().map(|record| record.id).collect();
        let mut page = Page { records, ..Page::default() };
        fill_payloads(&mut page, &[ids[2], ids[3]], |id| (id == ids[2]).then(|| "large".into()));
        let left: Vec<_> = page.records.iter().map(|it| (it.id, it.payload.as_deref())).collect();
        assert_eq!(left, [(ids[0], None), (ids[1], Some(&b"small"[..])), (ids[2], Some(&b"large"[..]))]);
        assert_eq!(page.gone.iter().map(|it| it.id).collect::<Vec<_>>(), [ids[3]]);
    }
}
