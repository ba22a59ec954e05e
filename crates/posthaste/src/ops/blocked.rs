//! Counts the blocked messages by the message that they wait for.
//!
//! No index has the blocked messages. The search starts from the index of blocking rows, and reads the lanes behind them.
//! That summary has a bounded cost. If it is partial, a scan completes it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use super::filter::{Filter, StateFilter};
use super::index::Index;
use super::retries::FIRST_ROWS;
use super::scanner::{Limits, Order, Reader, Scanner};
use crate::admin::Entry;
use crate::internal::backend::{Backend, DueRange};
use crate::internal::pending::{Entries, PendingIndexes, Window};
use crate::{Count, Error, ErrorKind, Lane, MessageId};

/// The rows that one query examines.
const ROWS: u32 = 20_000;
/// The same for windows in which most rows are blocked.
const BLOCKED_ROWS: u32 = 100_000;
const MIN_WINDOW_ROWS: u32 = 100;
/// How many failed messages, and how many dead letters, are followed individually.
const MAX_STUCK: usize = 100;
/// The rows that are read of one key, or of the dead letters.
const STEP_ROWS: usize = 1_000;
/// The rows that a scan is expected to read in a millisecond.
const UNSCHEDULED_PER_MILLI: u64 = 200;
const SCHEDULED_PER_MILLI: u64 = 40;

/// The number of blocked messages for each blocker.
pub(super) type Counts = HashMap<MessageId, u64>;

/// Returns the counts, and whether they are lower bounds.
pub(super) async fn count(reader: Reader<'_>) -> Result<(Counts, bool), Error> {
    let mut partial = None;
    if let Some(backend) = reader.backend()
        && let Some(indexes) = backend.pending_indexes()
        && let Some(summary) = reader.unless_unreadable(Summary::read(reader, &*backend, indexes).await)?
    {
        let is_partial = summary.is_partial();
        let counts = summary.into_counts();
        if !is_partial || !is_worth_scanning(reader, indexes).await? {
            return Ok((counts, is_partial));
        }
        partial = Some(counts);
    }

    let mut scanned = Counts::new();
    let filter = Filter { state: Some(StateFilter::Blocked), ..Filter::default() };
    let scan = reader.restarted().visit(&filter, |entry| add(&mut scanned, entry.blocked_by, 1)).await;
    let timed_out = match scan {
        // A query that times out must not discard the summary.
        Err(error) if partial.is_some() && error.kind() == ErrorKind::Unavailable => true,
        scan => scan?,
    };
    if timed_out {
        partial.into_iter().flatten().for_each(|(blocker, rows)| raise(&mut scanned, blocker, rows));
    }
    Ok((scanned, timed_out))
}

/// Whether a scan can be expected to end within the time limit. A pass would not stop there.
///
/// A longer time limit than the default always allows the scan.
async fn is_worth_scanning(reader: Reader<'_>, indexes: &dyn PendingIndexes) -> Result<bool, Error> {
    if reader.limits.time > Limits::DEFAULT.time {
        return Ok(true);
    }

    let millis = u64::try_from(reader.limits.time.as_millis()).unwrap_or_default();
    let one_step = reader.limits.rows as u64;
    let unscheduled = (millis * UNSCHEDULED_PER_MILLI).max(one_step);
    let scheduled = (millis * SCHEDULED_PER_MILLI).max(one_step);

    let census = indexes.census(Entries { unscheduled, due: scheduled, later: scheduled }).await;
    let Some(census) = reader.unless_unreadable(census)? else { return Ok(false) };
    let found = census.entries;
    Ok(found.unscheduled < unscheduled && found.due + found.later < scheduled)
}

/// The number of blocked messages, from the first part of the search.
pub(super) async fn total(indexes: &dyn PendingIndexes) -> Result<Count, Error> {
    let summary = Summary::begin(indexes).await?;
    Ok(Count { capped: summary.is_partial(), count: summary.into_counts().values().sum() })
}

#[derive(Default)]
struct Summary {
    scheduled: Counts,
    unscheduled: Counts,
    has_more_blocking_rows: bool,
    /// The lanes that were not read to their end.
    unfinished: Vec<Unfinished>,
}

struct Unfinished {
    window: Window,
    is_mostly_blocked: bool,
}

impl Summary {
    async fn begin(indexes: &dyn PendingIndexes) -> Result<Self, Error> {
        let mut summary = Self::default();
        let windows = summary.read_blocking_rows(indexes).await?;
        summary.read_lanes(indexes, windows).await?;
        Ok(summary)
    }

    async fn read(
        reader: Reader<'_>,
        backend: &dyn Backend,
        indexes: &dyn PendingIndexes,
    ) -> Result<Self, Error> {
        let mut summary = Self::begin(indexes).await?;
        if summary.is_partial() {
            reader.unless_unreadable(Box::pin(summary.refine(reader, backend, indexes)).await)?;
        }
        Ok(summary)
    }

    fn is_partial(&self) -> bool {
        self.has_more_blocking_rows || !self.unfinished.is_empty()
    }

    fn into_counts(mut self) -> Counts {
        for (blocker, rows) in self.scheduled {
            add(&mut self.unscheduled, Some(blocker), rows);
        }
        self.unscheduled
    }

    /// Counts the scheduled rows that are blocked, and returns the windows in which unscheduled rows can be.
    async fn read_blocking_rows(&mut self, indexes: &dyn PendingIndexes) -> Result<Vec<Window>, Error> {
        let mut starts = BTreeMap::new();
        let mut examined = 0;
        for group in indexes.group_blocking(ROWS).await? {
            examined += group.rows;
            add(&mut self.scheduled, group.blocker, group.rows);
            let start = starts.entry(group.lane).or_insert(group.first_sequence);
            *start = group.first_sequence.min(*start);
        }

        self.has_more_blocking_rows = examined >= u64::from(ROWS);
        if self.has_more_blocking_rows {
            let lanes = indexes.census(Entries::default()).await?.lanes;
            starts = (0..lanes).map(|lane| (Lane(lane), i64::MIN)).collect();
        }
        Ok(starts.into_iter().map(|(lane, start)| Window { lane, start }).collect())
    }

    /// Reads the lanes. If a few of them hold most rows, those are read again with a larger share.
    async fn read_lanes(
        &mut self,
        indexes: &dyn PendingIndexes,
        mut windows: Vec<Window>,
    ) -> Result<(), Error> {
        loop {
            self.unfinished = self.read_windows(indexes, &windows, ROWS).await?;
            if self.unfinished.is_empty() || self.unfinished.len() > windows.len() / 2 {
                return Ok(());
            }
            windows = self.unfinished.iter().map(|lane| lane.window).collect();
        }
    }

    /// Divides `rows` among the windows, and returns those that have more.
    async fn read_windows(
        &mut self,
        indexes: &dyn PendingIndexes,
        windows: &[Window],
        rows: u32,
    ) -> Result<Vec<Unfinished>, Error> {
        let Some(share) = rows.checked_div(windows.len().try_into().unwrap_or(u32::MAX)) else {
            return Ok(Vec::new());
        };
        let share = share.max(MIN_WINDOW_ROWS);

        let mut examined = vec![0; windows.len()];
        let mut blocked = vec![0; windows.len()];
        for group in indexes.group_unscheduled(windows, share).await? {
            examined[group.window] += group.rows;
            if let Some(blocker) = group.blocker {
                blocked[group.window] += group.rows;
                raise(&mut self.unscheduled, blocker, group.rows);
            }
        }

        let full = (0..windows.len()).filter(|index| examined[*index] >= u64::from(share));
        let describe = |index: usize| Unfinished {
            window: windows[index],
            is_mostly_blocked: blocked[index] > examined[index] / 2,
        };
        Ok(full.map(describe).collect())
    }

    /// Continues a partial search where blocked messages are most likely.
    async fn refine(
        &mut self,
        reader: Reader<'_>,
        backend: &dyn Backend,
        indexes: &dyn PendingIndexes,
    ) -> Result<(), Error> {
        let additions = reader.additions().await?;
        let reader = reader.with_additions(&additions);

        let stuck = stuck_messages(reader, backend).await?;
        let in_unfinished_lanes = stuck.iter().filter(|entry| self.is_unfinished(entry.lane));
        let behind: Vec<_> =
            in_unfinished_lanes.map(|entry| Window { lane: entry.lane, start: entry.sequence }).collect();
        self.read_windows(indexes, &behind, ROWS).await?;

        for entry in &stuck {
            self.read_key(reader, entry).await?;
            if !reader.has_time() {
                return Ok(());
            }
        }

        let crowded: Vec<_> =
            self.unfinished.iter().filter(|lane| lane.is_mostly_blocked).map(|lane| lane.window).collect();
        let still_unfinished = self.read_windows(indexes, &crowded, BLOCKED_ROWS).await?;
        self.unfinished.retain(|lane| !lane.is_mostly_blocked);
        self.unfinished.extend(still_unfinished);
        Ok(())
    }

    fn is_unfinished(&self, lane: Lane) -> bool {
        self.unfinished.iter().any(|unfinished| unfinished.window.lane == lane)
    }

    /// Counts the messages behind a stuck one, as far as an index has them by key.
    async fn read_key(&mut self, reader: Reader<'_>, stuck: &Entry) -> Result<(), Error> {
        let id = stuck.info.id;
        let filter = Filter {
            aggregate: Some(stuck.aggregate()),
            state: Some(StateFilter::Pending),
            ..Filter::default()
        };
        let count = |entries: Vec<Entry>, is_scheduled: bool| {
            let blocked = entries.iter().filter(|entry| entry.blocked_by == Some(id));
            blocked.filter(|entry| entry.info.next_attempt_at.is_some() == is_scheduled).count() as u64
        };
        // No index can find a key that is not valid text.
        if [&stuck.info.aggregate_type, &stuck.info.aggregate_id]
            .iter()
            .any(|part| part.contains([char::REPLACEMENT_CHARACTER, '\0']))
        {
            return Ok(());
        }

        if self.has_more_blocking_rows {
            let scanner = reader.only_scheduled().scan_in(&filter, Some(Order::Default)).await?;
            raise(&mut self.scheduled, id, count(newest(scanner).await?, true));
        }
        if self.is_unfinished(stuck.lane) && reader.missing_index(&filter).await?.is_none() {
            let scanner = reader.scan_in(&filter, Some(Order::Of(Index::Aggregate))).await?;
            raise(&mut self.unscheduled, id, count(newest(scanner).await?, false));
        }
        Ok(())
    }
}

/// The oldest failed messages that are due soon, and the newest dead letters, if they block a key.
async fn stuck_messages(reader: Reader<'_>, backend: &dyn Backend) -> Result<Vec<Entry>, Error> {
    let mut failed = backend.failed_ids(FIRST_ROWS, DueRange::default()).await?.ids;
    failed.sort_unstable_by_key(|(_, age)| Reverse(*age));
    let ids: Vec<_> = failed.iter().map(|(id, _)| *id).take(STEP_ROWS).collect();
    let failed =
        reader.lookup(&ids, None).await?.into_iter().filter(|entry| !entry.info.aggregate_id.is_empty());

    let dead = Filter { state: Some(StateFilter::Dead), ..Filter::default() };
    let parked = newest(reader.scan(&dead).await?).await?.into_iter().filter(|entry| entry.parks_key);
    Ok(parked.take(MAX_STUCK).chain(failed.take(MAX_STUCK)).collect())
}

async fn newest(mut scanner: Scanner<'_>) -> Result<Vec<Entry>, Error> {
    scanner.request.descending = true;
    scanner.request.rows = STEP_ROWS;
    Ok(scanner.step().await?.into_iter().map(|(_, entry)| entry).collect())
}

fn add(counts: &mut Counts, blocker: Option<MessageId>, rows: u64) {
    if let Some(blocker) = blocker {
        *counts.entry(blocker).or_default() += rows;
    }
}

/// Records a lower bound from a read that may overlap earlier ones.
fn raise(counts: &mut Counts, blocker: MessageId, rows: u64) {
    if rows > counts.get(&blocker).copied().unwrap_or_default() {
        counts.insert(blocker, rows);
    }
}
