//! The reference implementation of [`Store::read`](crate::Store::read).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::SystemTime;

use bytes::Bytes;

use super::row::{Blockers, Row, RowKey};
use super::table::Table;
use crate::fetch::{Blocked, DueRecords, Keys, Page, Reached, ReadRequest, Scan};
use crate::record::{Key, Position, Record};

pub(super) fn read(table: &Table, request: &ReadRequest, now: SystemTime) -> Page {
    let mut reader = Reader {
        table,
        request,
        blockers: table.blockers(),
        records: Vec::new(),
        rows: 0,
        bytes: 0,
        per_key: BTreeMap::new(),
        blocked: BTreeMap::new(),
    };
    let due = reader.due_rows(now);
    let reached = request.scans.iter().map(|scan| reader.scan(scan)).collect();
    reader.take_due(&due);
    reader.records.sort_unstable_by_key(|record| (record.lane, record.position));
    let blocked = reader.blocked.into_values().collect();
    Page { records: reader.records, reached, gone: Vec::new(), blocked }
}

/// A page under construction.
struct Reader<'a> {
    table: &'a Table,
    request: &'a ReadRequest,
    blockers: Blockers,
    records: Vec<Record>,
    /// The size of the page, including the capacity reserved for due records.
    rows: usize,
    bytes: usize,
    per_key: BTreeMap<&'a Key, usize>,
    /// The first blocked record of each key.
    blocked: BTreeMap<&'a Key, Blocked>,
}

impl<'a> Reader<'a> {
    /// Chooses due records, longest due first, and reserves capacity for them.
    fn due_rows(&mut self, now: SystemTime) -> Vec<&'a Row> {
        let is_in_scan = |row: &Row| self.request.scans.iter().any(|scan| requests_due(scan, row));
        let mut rows: Vec<_> = self.table.rows.values().filter(|row| row.is_due(now)).collect();
        rows.retain(|row| is_in_scan(row) && self.wants(row));
        rows.sort_by_key(|row| (row.next_attempt_at, row.record.position));
        rows.truncate((self.request.max_rows / 2).max(1));
        let fitting = rows.iter().take_while(|row| self.try_reserve(row)).count();
        rows.truncate(fitting);
        rows
    }

    /// Reads the unscheduled records in a scan's range.
    fn scan(&mut self, scan: &Scan) -> Reached {
        let revision = self.table.revision(scan.lane);
        let mut reached =
            Reached { position: None, end: false, revision, firm: Some(self.table.watermark()) };
        let ready = self.table.rows.range(scan_range(scan)).filter(|(_, row)| row.is_ready());
        for (examined, (row_key, row)) in ready.enumerate() {
            if scan.until.is_some_and(|until| row_key.1 > until) {
                break;
            }
            let taken = self.wants(row) && self.is_within_key_limit(row);
            if examined == self.request.max_scanned || self.is_full() || taken && !self.try_reserve(row) {
                return reached;
            }
            reached.position = Some(row_key.1);
            self.report_blocked(row);
            if taken {
                self.take(row);
            }
        }
        reached.end = true;
        reached
    }

    /// Adds the due records. Each is the last of its key in the page, because it blocks later ones. It is omitted if
    /// its key has reached the limit, since earlier records of the key may then have been skipped.
    fn take_due(&mut self, rows: &[&'a Row]) {
        for row in rows {
            if self.is_within_key_limit(row) {
                self.take(row);
            }
        }
    }

    fn report_blocked(&mut self, row: &'a Row) {
        if let Some(key) = row.record.key()
            && self.request.name_blocked
            && is_requested(self.request, row)
            && row.blocked_at(&self.blockers).is_some()
        {
            let (lane, position) = row.row_key();
            self.blocked.entry(key).or_insert_with(|| Blocked { lane, position, key: key.clone() });
        }
    }

    /// Whether the row is requested and not blocked.
    fn wants(&self, row: &Row) -> bool {
        is_requested(self.request, row) && row.blocked_at(&self.blockers).is_none()
    }

    fn is_within_key_limit(&self, row: &Row) -> bool {
        let taken = row.record.key().and_then(|key| self.per_key.get(key));
        taken.is_none_or(|taken| *taken < self.request.max_per_key)
    }

    fn is_full(&self) -> bool {
        self.rows >= self.request.max_rows
    }

    /// Reserves capacity for a row if it fits.
    fn try_reserve(&mut self, row: &Row) -> bool {
        let bytes = self.bytes + payload_bytes(row);
        let fits = !self.is_full() && (self.rows == 0 || bytes <= self.request.max_bytes);
        if fits {
            self.rows += 1;
            self.bytes = bytes;
        }
        fits
    }

    fn take(&mut self, row: &'a Row) {
        if let Some(key) = row.record.key() {
            *self.per_key.entry(key).or_default() += 1;
        }
        self.records.push(row.read());
    }
}

/// Whether the request excludes neither the position nor the key of a row.
pub(super) fn is_requested(request: &ReadRequest, row: &Row) -> bool {
    let is_excluded = request.in_hand.binary_search(&row.record.position).is_ok();
    let is_key_requested = match (&request.keys, row.record.key()) {
        (Keys::Except(keys), Some(key)) => !keys.contains(key),
        (Keys::Only(keys), Some(key)) => keys.contains(key),
        (Keys::Except(_), None) => true,
        (Keys::Only(_), None) => false,
    };
    !is_excluded && is_key_requested
}

pub(super) fn requests_due(scan: &Scan, row: &Row) -> bool {
    let is_passed = match scan.due {
        DueRecords::Skip => false,
        DueRecords::UpTo(position) => row.record.position <= position || row.record.key().is_none(),
        DueRecords::All => true,
    };
    scan.lane == row.record.lane && is_passed
}

/// The range of a lane after a scan's start.
pub(super) fn scan_range(scan: &Scan) -> (Bound<RowKey>, Bound<RowKey>) {
    const LAST: Position = Position { major: i64::MAX, minor: u128::MAX };
    let start = scan.after.unwrap_or(Position::START);
    (Bound::Excluded((scan.lane, start)), Bound::Included((scan.lane, LAST)))
}

pub(super) fn payload_bytes(row: &Row) -> usize {
    row.record.payload.as_ref().map_or(0, Bytes::len)
}
