//! Reads the rows that match a filter, in bounded steps.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::filter::{Filter, StateFilter};
use super::repair::Repair;
use super::time::clamp_time;
use crate::admin::{Entry, ScanPage, ScanRequest, Source};
use crate::fan_out::{FanOutSupport, Table};
use crate::record::Key;
use crate::{Addition, Admin, Error, MessageId, Position};

const IDS_PER_QUERY: usize = 1_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) time: Duration,
    /// The rows that one query examines.
    pub(super) rows: usize,
}

impl Limits {
    pub(super) const UNTIMED: Self = Self { time: Duration::MAX, rows: 32_000 };
}

/// The store and the time budget of one operation.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) admin: &'a dyn Admin,
    table: Option<&'a Table>,
    limits: Limits,
    started: Instant,
}

impl<'a> Reader<'a> {
    pub(super) fn new(admin: &'a dyn Admin, limits: Limits) -> Self {
        Self { admin, table: None, limits, started: Instant::now() }
    }

    pub(super) fn of(table: &'a Table, limits: Limits) -> Self {
        Self { table: Some(table), ..Self::new(&*table.admin, limits) }
    }

    /// The destination whose copies it reads.
    pub(super) fn destination(self) -> Option<String> {
        self.table.and_then(Table::destination).map(str::to_owned)
    }

    async fn scan_messages(self, request: &ScanRequest) -> Result<ScanPage, Error> {
        let result = self.admin.scan_messages(request).await;
        let Some(table) = self.table else { return result };
        let mut page = table.named(result)?;
        for (_, entry) in &mut page.rows {
            entry.destination = self.destination();
        }
        Ok(page)
    }

    /// The additions of this table alone. The caller's interface may report those of the whole outbox.
    async fn additions(self) -> Result<Vec<Addition>, Error> {
        match self.admin.branching().map(FanOutSupport::store) {
            Some(store) => store.additions().await,
            None => self.admin.additions().await,
        }
    }

    /// The messages with these ids, each once, in no particular order.
    pub(super) async fn lookup(
        self,
        ids: &[MessageId],
        older_than: Option<Duration>,
    ) -> Result<Vec<Entry>, Error> {
        let ids = Vec::from_iter(ids.iter().copied().collect::<BTreeSet<_>>());
        let mut entries = Vec::new();
        for chunk in ids.chunks(IDS_PER_QUERY) {
            let source = Source::Ids(chunk.to_vec());
            let request = ScanRequest { source, rows: IDS_PER_QUERY, older_than, ..ScanRequest::default() };
            let page = self.scan_messages(&request).await?;
            entries.extend(page.rows.into_iter().map(|(_, entry)| entry));
        }
        Ok(entries)
    }

    pub(super) async fn find(self, id: Option<MessageId>) -> Result<Option<Entry>, Error> {
        Ok(self.lookup(id.as_slice(), None).await?.pop())
    }

    /// Starts a scan on the narrowest source for the filter.
    pub(super) async fn scan(self, filter: &'a Filter) -> Result<Scanner<'a>, Error> {
        filter.check()?;
        let mut request = scan_request(filter, self.limits.rows);
        let mut missing_index = None;
        if !filter.ids.is_empty() {
            request.source = Source::Ids(filter.ids.clone());
        } else if let Some(entry) =
            self.find(filter.key_as_id()).await?.filter(|entry| entry.idempotency_key.is_none())
        {
            request.source = Source::Ids(vec![entry.info.id]);
        } else if let Some((name, source)) = useful_index(&request) {
            match self.additions().await?.iter().find(|addition| addition.name == name) {
                Some(addition) if addition.applied => request.source = source,
                Some(_) => missing_index = Some(name),
                None => {}
            }
        }
        Ok(Scanner { reader: self, filter, request, missing_index, examined: 0, is_finished: false })
    }

    /// Visits every match. Returns whether the time limit ended the scan early.
    pub(super) async fn visit(
        self,
        filter: &'a Filter,
        mut visit: impl FnMut(Entry) + Send,
    ) -> Result<bool, Error> {
        let mut scanner = self.scan(filter).await?;
        while scanner.can_continue() {
            scanner.step().await?.into_iter().for_each(|(_, entry)| visit(entry));
        }
        Ok(!scanner.is_finished)
    }
}

fn useful_index(request: &ScanRequest) -> Option<(&'static str, Source)> {
    if request.source != Source::All {
        None
    } else if request.idempotency_key.is_some() {
        Some((Addition::IDEMPOTENCY_KEY_INDEX, Source::IdempotencyKeyIndex))
    } else {
        let key = request.aggregate.as_ref()?;
        (!key.aggregate_id().is_empty()).then_some((Addition::AGGREGATE_INDEX, Source::AggregateIndex))
    }
}

pub(super) struct Scanner<'a> {
    reader: Reader<'a>,
    filter: &'a Filter,
    /// The next step.
    pub(super) request: ScanRequest,
    pub(super) missing_index: Option<&'static str>,
    examined: usize,
    pub(super) is_finished: bool,
}

impl Scanner<'_> {
    /// A full step's worth of rows is examined regardless of the time, so that paging advances on a slow connection.
    pub(super) fn can_continue(&self) -> bool {
        let Reader { limits, started, .. } = self.reader;
        !self.is_finished && (self.examined < limits.rows || started.elapsed() < limits.time)
    }

    /// Moves the scan back to just after a row.
    pub(super) fn rewind(&mut self, after: Position) {
        (self.request.after, self.is_finished) = (Some(after), false);
    }

    /// Returns up to `limit` of the next matches to which a repair applies, oldest first.
    pub(super) async fn step_for(&mut self, repair: &Repair, limit: usize) -> Result<Vec<Entry>, Error> {
        self.request.older_than = repair.older_than;
        let matches = self.step().await?.into_iter().map(|(_, entry)| entry);
        let mut entries: Vec<_> = matches.filter(|entry| repair.applies_to(entry)).collect();
        entries.sort_unstable_by_key(Entry::order);
        entries.truncate(limit);
        Ok(entries)
    }

    /// Returns the next matches with their scan keys. There may be none although the scan is not finished.
    pub(super) async fn step(&mut self) -> Result<Vec<(Position, Entry)>, Error> {
        let request = &mut self.request;
        let ScanPage { mut rows, edge } = match &request.source {
            Source::Ids(ids) => {
                ScanPage::by_sequence(request, self.reader.lookup(ids, request.older_than).await?, None)
            }
            _ => self.reader.scan_messages(request).await?,
        };
        self.examined = self.examined.saturating_add(request.rows);
        self.is_finished = edge.is_none();
        request.after = edge;
        request.rows = (request.rows * 4).min(self.reader.limits.rows);
        let matches = self.filter.matcher();
        rows.retain(|(_, entry)| matches(entry));
        Ok(rows)
    }
}

fn scan_request(filter: &Filter, rows: usize) -> ScanRequest {
    // This character may have replaced invalid UTF-8, in which case the database cannot match the string.
    const LOSSY: char = char::REPLACEMENT_CHARACTER;
    let is_exact = |key: &Key| !key.aggregate_type().contains(LOSSY) && !key.aggregate_id().contains(LOSSY);
    let parts = filter.event_type.iter().flat_map(|glob| glob.as_str().split(['*', '?', LOSSY]));
    let longest_part = parts.filter(|part| !part.is_empty()).max_by_key(|part| part.len());
    ScanRequest {
        source: match filter.state.map(StateFilter::status) {
            Some(StateFilter::Pending) => Source::Pending,
            Some(StateFilter::Dead) => Source::Dead,
            _ => Source::All,
        },
        rows,
        only_processed: filter.state == Some(StateFilter::Processed),
        only_failed: filter.error.is_some()
            || filter.exact_error.as_ref().is_some_and(|text| !text.is_empty()),
        aggregate: filter.aggregate.clone().filter(is_exact),
        idempotency_key: filter.idempotency_key.clone(),
        event_type_part: longest_part.map(str::to_owned),
        since: filter.since.map(clamp_time),
        until: filter.until.map(clamp_time),
        ..ScanRequest::default()
    }
}
