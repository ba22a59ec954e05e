//! Reads a page in one snapshot: scans the indexes, and loads only the rows that the page needs.

use std::collections::HashSet;
use std::pin::pin;
use std::slice;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use posthaste::dialect::{DueSearch, LoadedRow, PageBuilder, Selection, revision_in_epoch};
use posthaste::{DueRecords, Error, Fetched, Key, Page, Position, ReadRequest, Record, Scan};
use rusqlite::Row;

use crate::database::{Database, Statement, Step};
use crate::lease::LANE;
use crate::rewind::Rewinds;
use crate::schedule::{Cursor, Schedule};
use crate::time;
use crate::value::{attempts, headers, idempotency_key, integer, message_id, optional_text, payload, text};

/// A read has no cursor, so the connection keeps that of a search that has found only blocked rows so far.
pub(crate) fn read(
    database: &mut Database,
    request: &ReadRequest,
    rewinds: &mut Rewinds,
) -> Result<Page, Error> {
    let due_after = vec![database.due_after.clone(); request.scans.len()];
    let mut selection = Selection::read(request);
    selection.due_after = &due_after;
    let Fetched { page, due, .. } = fetch(database, &selection, rewinds)?;
    if request.scans.iter().any(|scan| scan.due != DueRecords::Skip) {
        let found_any = page.records.iter().any(|record| record.held_back);
        database.due_after = due.into_iter().find(|due| !due.end && !found_any).and_then(|due| due.cursor);
    }
    Ok(page)
}

pub(crate) fn fetch(
    database: &mut Database,
    selection: &Selection<'_>,
    rewinds: &mut Rewinds,
) -> Result<Fetched, Error> {
    let fetched = database.read("reading messages", |step| {
        rewinds.detect(step)?;
        let has_blockers: bool = step.prepare(&step.sql.held_any)?.query_row([], |row| row.get(0))?;
        let reader = Reader {
            step,
            selection,
            rewinds,
            schedule: Schedule::new(step),
            search: DueSearch::new(selection),
            checked_keys: has_blockers.then(HashSet::new),
            row: step.prepare(&step.sql.fetch_row)?,
        };
        reader.fetch()
    })?;
    rewinds.note_returned(&fetched.page.records);
    Ok(fetched)
}

struct Reader<'s, 'r> {
    step: &'s Step<'s>,
    selection: &'r Selection<'r>,
    rewinds: &'r Rewinds,
    schedule: Schedule<'s>,
    search: DueSearch<'r, Cursor, ()>,
    /// The keys whose blockers the page knows. `None` if no key has one.
    checked_keys: Option<HashSet<Key>>,
    row: Statement<'s>,
}

impl Reader<'_, '_> {
    fn fetch(mut self) -> rusqlite::Result<Fetched> {
        complete(self.search.run(&mut self.schedule))?;
        let mut page = self.search.page();
        for ((), position, key) in self.search.chosen() {
            if !page.add_due(load(&mut self.row, position, key.clone())?) {
                break;
            }
        }
        for (number, scan) in self.selection.read.scans.iter().enumerate() {
            if scan.lane == LANE {
                self.scan(&mut page, number, scan)?;
            }
            page.end(number);
        }
        let revision = self.step.first(&self.step.sql.revision, [], |row| row.get(0))?.unwrap_or(0);
        let (mut fetched, _) = self.search.finish(page);
        let last = fetched.page.records.last().map(|record| record.position);
        for reached in &mut fetched.page.reached {
            reached.revision = revision_in_epoch(revision, self.rewinds.epoch());
            // SQLite has one writer at a time, so nothing can come before what this snapshot shows.
            reached.firm = reached.position.max(last);
        }
        Ok(fetched)
    }

    fn scan(&mut self, page: &mut PageBuilder<'_>, number: usize, scan: &Scan) -> rusqlite::Result<()> {
        let after = scan.after.map_or(i64::MIN, |position| position.major);
        let until = scan.until.map_or(i64::MAX, |position| position.major);
        let mut statement = self.step.prepare(&self.step.sql.fetch)?;
        let mut rows = statement.query([after, until])?;
        while page.is_open(number)
            && let Some(row) = rows.next()?
        {
            let (position, key) = self.schedule.identify(row)?;
            if self.selection.is_in_hand(position) {
                if page.skip(number, position) && self.rewinds.is_shadowed(self.step, position.major)? {
                    page.stop(number);
                }
                continue;
            }
            if let Some(checked) = &mut self.checked_keys
                && self.selection.includes(position, &key)
                && checked.insert(key.clone())
            {
                complete(self.search.find_blockers(&mut self.schedule, slice::from_ref(&key), page))?;
            }
            if page.visit(number, position, &key) {
                page.push(number, load(&mut self.row, position, key)?);
            }
        }
        Ok(())
    }
}

/// Runs a step of the search, which never waits because [`Schedule`] answers synchronously.
fn complete<T>(step: impl Future<Output = T>) -> T {
    match pin!(step).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => unreachable!("SQLite's index scans are synchronous"),
    }
}

fn load(statement: &mut Statement<'_>, position: Position, key: Key) -> rusqlite::Result<LoadedRow> {
    let record = statement.query_row([position.major], |row| record(row, position, key))?;
    let bytes = record.payload.as_ref().map_or(0, Bytes::len);
    Ok(LoadedRow::new(record, bytes, false))
}

fn record(row: &Row<'_>, position: Position, aggregate: Key) -> rusqlite::Result<Record> {
    Ok(Record {
        id: message_id(row.get_ref(0)?),
        lane: LANE,
        position,
        event_type: text(row.get_ref(1)?).into_owned(),
        aggregate,
        payload: payload(row.get_ref(7)?),
        content_type: optional_text(row.get_ref(4)?),
        headers: headers(row.get_ref(5)?),
        idempotency_key: idempotency_key(row.get_ref(6)?),
        attempts: attempts(row.get_ref(2)?),
        enqueued_at: time::from_millis(integer(row.get_ref(3)?)),
        held_back: false,
    })
}
