//! Reads the rows that match a filter, in bounded steps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::filter::{Filter, StateFilter};
use super::index::Index;
use super::pass::Pass;
use super::repair::Repair;
use crate::admin::{Action, Entry, ScanPage, ScanRequest, Source};
use crate::fan_out::{FanOutSupport, Table};
use crate::internal::backend::{self, Backend};
use crate::internal::text::clamp_time;
use crate::record::Key;
use crate::{Addition, Admin, Error, ErrorKind, MessageId, Position};

const IDS_PER_QUERY: usize = 1_000;
/// The first comparison of sources examines this many rows of each.
const FIRST_PROBE_ROWS: usize = 1_000;
/// A scan is slow if it has skipped this many rows, or has mostly skipped rows for this long.
const SLOW_ROWS: usize = 50_000;
const SLOW_TIME: Duration = Duration::from_millis(500);

/// The order of a scan. Every page of a search must have the same, even if an index is added in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// The one that the scan has without optional indexes.
    Default,
    Of(Index),
}

/// The optional indexes that narrow a scan, in the order of [`Index::ALL`].
#[derive(Default)]
struct UsefulIndexes {
    applied: Vec<Index>,
    first_missing: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) time: Duration,
    /// The rows that one query examines.
    pub(super) rows: usize,
}

impl Limits {
    pub(super) const UNTIMED: Self = Self { time: Duration::MAX, rows: 32_000 };
    pub(super) const DEFAULT: Self = Self { time: Duration::from_secs(5), ..Self::UNTIMED };
    pub(super) const ONE_STEP: Self = Self { time: Duration::ZERO, ..Self::UNTIMED };
}

/// The store and the time budget of one operation.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) admin: &'a dyn Admin,
    table: Option<&'a Table>,
    pub(super) limits: Limits,
    started: Instant,
    /// Whether the caller has no use for pending rows without a due time.
    only_scheduled: bool,
    /// Set by a caller that starts many scans, because reading them takes several catalog queries.
    additions: Option<&'a [Addition]>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(admin: &'a dyn Admin, limits: Limits) -> Self {
        Self { admin, table: None, limits, started: Instant::now(), only_scheduled: false, additions: None }
    }

    pub(super) fn of(table: &'a Table, limits: Limits) -> Self {
        Self { table: Some(table), ..Self::new(&*table.admin, limits) }
    }

    pub(super) fn only_scheduled(self) -> Self {
        Self { only_scheduled: true, ..self }
    }

    pub(super) fn with_additions(self, additions: &'a [Addition]) -> Self {
        Self { additions: Some(additions), ..self }
    }

    /// The same reader with its whole time budget.
    pub(super) fn restarted(self) -> Self {
        Self { started: Instant::now(), ..self }
    }

    pub(super) fn backend(self) -> Option<Arc<dyn Backend>> {
        backend::of_admin(self.admin)
    }

    pub(super) fn has_time(self) -> bool {
        self.started.elapsed() < self.limits.time
    }

    /// Returns `None` after a timeout, or if the user may not read the lanes. The caller then scans in smaller steps,
    /// which need only the outbox table.
    pub(super) fn unless_unreadable<T>(self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match (result, self.table) {
            (Err(error), _)
                if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::PermissionDenied) =>
            {
                tracing::debug!(%error, "cannot read the indexes of pending messages; scanning in steps");
                Ok(None)
            }
            (result, Some(table)) => table.named(result).map(Some),
            (result, None) => result.map(Some),
        }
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
    pub(super) async fn additions(self) -> Result<Vec<Addition>, Error> {
        if let Some(additions) = self.additions {
            return Ok(additions.to_vec());
        }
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

    /// The rows with the scan keys that a pass has found.
    async fn load(self, keys: &[Position], older_than: Option<Duration>) -> Result<Vec<Entry>, Error> {
        let mut entries = Vec::new();
        for chunk in keys.chunks(IDS_PER_QUERY) {
            let ids = chunk.iter().map(|key| MessageId::from_stored(Uuid::from_u128(key.minor)));
            let request = ScanRequest {
                source: Source::Ids(ids.collect()),
                sequences: Some(chunk.iter().map(|key| key.major).collect()),
                rows: IDS_PER_QUERY,
                older_than,
                ..ScanRequest::default()
            };
            entries.extend(self.scan_messages(&request).await?.rows.into_iter().map(|(_, entry)| entry));
        }
        Ok(entries)
    }

    pub(super) async fn find(self, id: Option<MessageId>) -> Result<Option<Entry>, Error> {
        Ok(self.lookup(id.as_slice(), None).await?.pop())
    }

    /// Starts a scan on the narrowest source for the filter.
    pub(super) async fn scan(self, filter: &'a Filter) -> Result<Scanner<'a>, Error> {
        self.scan_in(filter, None).await
    }

    /// Starts a scan for up to `limit` messages to which a repair applies.
    pub(super) async fn scan_for(
        self,
        repair: &Repair,
        filter: &'a Filter,
        limit: usize,
    ) -> Result<Scanner<'a>, Error> {
        let reader = if repair.action == Action::Retry { self.only_scheduled() } else { self };
        let mut scanner = reader.scan(filter).await?;
        scanner.expect_matches(limit.min(Repair::MAX_MESSAGES + 1));
        Ok(scanner)
    }

    /// As [`scan`](Self::scan), but in the order of an earlier page if there is one.
    pub(super) async fn scan_in(
        self,
        filter: &'a Filter,
        required: Option<Order>,
    ) -> Result<Scanner<'a>, Error> {
        filter.check()?;
        let mut order = Order::Default;
        let mut request = scan_request(filter, self.limits.rows);
        let mut missing_index = None;
        let mut pass = None;
        if !filter.ids.is_empty() {
            request.source = Source::Ids(filter.ids.clone());
        } else if let Some(entry) =
            self.find(filter.key_as_id()).await?.filter(|entry| entry.idempotency_key.is_none())
        {
            request.source = Source::Ids(vec![entry.info.id]);
        } else {
            let UsefulIndexes { applied, first_missing } = self.useful_indexes(&request).await?;
            missing_index = first_missing;
            if !matches!(required, Some(Order::Of(_))) {
                pass = self.choose_pass(filter, &request).await?;
            }

            let may_probe_state = !pass.as_ref().is_some_and(|pass| pass.has_many_scheduled);
            if let Some(index) = self.choose(&request, &applied, required, may_probe_state).await? {
                pass = None;
                if !index.has_order_of(&request.source) {
                    order = Order::Of(index);
                }
                request.source = index.source();
            }
        }
        Ok(Scanner {
            reader: self,
            filter,
            request,
            order,
            missing_index,
            pass,
            examined: 0,
            skipped: 0,
            is_finished: false,
        })
    }

    /// The addition that would narrow a scan for the filter, if the table lacks one.
    pub(super) async fn missing_index(self, filter: &Filter) -> Result<Option<&'static str>, Error> {
        Ok(self.useful_indexes(&scan_request(filter, self.limits.rows)).await?.first_missing)
    }

    async fn useful_indexes(self, request: &ScanRequest) -> Result<UsefulIndexes, Error> {
        let useful: Vec<_> = Index::ALL.into_iter().filter(|index| index.narrows(request)).collect();
        if useful.is_empty() {
            return Ok(UsefulIndexes::default());
        }

        let additions = self.additions().await?;
        let is_listed = |index: Index, applied| additions.contains(&Addition::new(index.addition(), applied));
        Ok(UsefulIndexes {
            first_missing: useful.iter().copied().find(|index| is_listed(*index, false)).map(Index::addition),
            applied: useful.into_iter().filter(|index| is_listed(*index, true)).collect(),
        })
    }

    async fn choose_pass(self, filter: &Filter, request: &ScanRequest) -> Result<Option<Pass>, Error> {
        let Some(state) = filter.state.filter(|_| request.source == Source::Pending) else { return Ok(None) };
        let backend = self.backend();
        let Some(indexes) = backend.as_deref().and_then(Backend::pending_indexes) else { return Ok(None) };

        let pass = Pass::choose(indexes, state, self.only_scheduled || request.only_retries, request).await;
        Ok(self.unless_unreadable(pass)?.flatten())
    }

    /// The index to read instead of the request's source.
    async fn choose(
        self,
        request: &ScanRequest,
        applied: &[Index],
        required: Option<Order>,
        may_probe_state: bool,
    ) -> Result<Option<Index>, Error> {
        match required {
            None => self.narrowest(request, applied, may_probe_state).await,
            Some(Order::Default) => {
                Ok(applied.iter().copied().find(|index| index.has_order_of(&request.source)))
            }
            Some(Order::Of(index)) if applied.contains(&index) => Ok(Some(index)),
            Some(Order::Of(index)) => Err(Error::invalid_input(format!(
                "the cursor belongs to another filter, or {} has been dropped; start at the first page",
                index.addition()
            ))),
        }
    }

    /// Compares the sources, and prefers one whose rows fit into one step. A state's own index is replaced only by such a
    /// source, because a repair with a limit relies on its order across steps.
    async fn narrowest(
        self,
        request: &ScanRequest,
        applied: &[Index],
        may_probe_state: bool,
    ) -> Result<Option<Index>, Error> {
        let has_state = request.source != Source::All;
        let candidates: Vec<_> = applied.iter().copied().map(Some).chain(has_state.then_some(None)).collect();
        if candidates.len() > 1 {
            for rows in [FIRST_PROBE_ROWS.min(request.rows), request.rows] {
                for candidate in candidates.iter().filter(|index| index.is_some() || may_probe_state) {
                    let source = candidate.map_or_else(|| request.source.clone(), Index::source);
                    let probe = ScanRequest { source, rows, only_edge: true, ..request.clone() };
                    if self.scan_messages(&probe).await?.edge.is_none() {
                        return Ok(*candidate);
                    }
                }
            }
        }
        Ok(applied.first().copied().filter(|_| !has_state))
    }

    /// Visits every match. Returns whether the time limit ended the scan early.
    pub(super) async fn visit(
        self,
        filter: &'a Filter,
        visit: impl FnMut(Entry) + Send,
    ) -> Result<bool, Error> {
        self.scan(filter).await?.visit(visit).await
    }
}

pub(super) struct Scanner<'a> {
    reader: Reader<'a>,
    filter: &'a Filter,
    /// The next step.
    pub(super) request: ScanRequest,
    pub(super) order: Order,
    pub(super) missing_index: Option<&'static str>,
    pass: Option<Pass>,
    examined: usize,
    /// The rows that did not match. Those of the last step are unknown.
    skipped: usize,
    pub(super) is_finished: bool,
}

impl Scanner<'_> {
    /// Whether another step may start. A full step's worth of rows is examined regardless of the time, so that paging
    /// advances on a slow connection.
    pub(super) fn can_continue(&self) -> bool {
        !self.is_finished && (self.examined < self.reader.limits.rows || self.reader.has_time())
    }

    /// Says how many matches the caller will ask for, so that one pass can find them all.
    pub(super) fn expect_matches(&mut self, matches: usize) {
        if let Some(pass) = &mut self.pass {
            pass.expected = matches;
        }
    }

    /// Lets a pass end at the time limit. Its matches then need not be the first, so only [`visit`](Self::visit) may follow.
    pub(super) fn stop_passes_in_time(&mut self) {
        if let Some(pass) = &mut self.pass {
            pass.deadline = self.reader.started.checked_add(self.reader.limits.time);
        }
    }

    /// Visits every match. Returns whether the time limit ended the scan early.
    pub(super) async fn visit(mut self, mut visit: impl FnMut(Entry) + Send) -> Result<bool, Error> {
        self.expect_matches(usize::MAX);
        while self.can_continue() {
            self.step().await?.into_iter().for_each(|(_, entry)| visit(entry));
        }
        Ok(!self.is_finished || self.pass.is_some_and(|pass| pass.has_skipped_lanes))
    }

    /// Whether enough work went into rows that did not match to suggest an index.
    pub(super) fn was_slow(&self) -> bool {
        let has_mostly_skipped = self.skipped > self.examined / 2;
        self.skipped >= SLOW_ROWS || (has_mostly_skipped && self.reader.started.elapsed() >= SLOW_TIME)
    }

    /// Moves the scan back to just after a row.
    pub(super) fn rewind(&mut self, after: Position) {
        self.request.after = Some(after);
        self.is_finished = false;
        self.pass.iter_mut().for_each(Pass::reset);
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
        let ScanPage { mut rows, edge } = match Box::pin(self.read_pass()).await? {
            Some(page) => page,
            None => self.read_source().await?,
        };
        let request = &mut self.request;
        let matches = self.filter.matcher();
        rows.retain(|(_, entry)| matches(entry));

        self.is_finished = edge.is_none();
        if !self.is_finished {
            self.skipped = self.skipped.saturating_add(request.rows.saturating_sub(rows.len()));
        }
        self.examined = self.examined.saturating_add(request.rows);
        request.after = edge;
        request.rows = (request.rows * 4).min(self.reader.limits.rows);
        Ok(rows)
    }

    async fn read_source(&self) -> Result<ScanPage, Error> {
        let request = &self.request;
        match &request.source {
            Source::Ids(ids) => {
                Ok(ScanPage::by_sequence(request, self.reader.lookup(ids, request.older_than).await?, None))
            }
            _ => self.reader.scan_messages(request).await,
        }
    }

    /// Returns `None` if this step must read the source instead. Both have the same scan keys.
    async fn read_pass(&mut self) -> Result<Option<ScanPage>, Error> {
        let request = &self.request;
        let Some(pass) = &mut self.pass else { return Ok(None) };
        let backend = self.reader.backend();
        let Some(indexes) = backend.as_deref().and_then(Backend::pending_indexes) else { return Ok(None) };

        // While the first small steps of such a store find matches, they fill a page more cheaply than a pass.
        let is_promising = self.examined == 0 || (self.skipped < self.examined && !request.only_retries);
        let is_small = request.rows < self.reader.limits.rows && request.ordering_key().is_none();
        if indexes.scans_by_id() && is_promising && is_small && !pass.holds_matches() {
            return Ok(None);
        }

        let Some((keys, is_last)) = self.reader.unless_unreadable(pass.next(indexes, request).await)? else {
            self.pass = None;
            return Ok(None);
        };
        let with_key = |entry: Entry| {
            let major = if indexes.scans_by_id() { 0 } else { entry.sequence };
            (Position { major, ..entry.order() }, entry)
        };
        let rows = self.reader.load(&keys, request.older_than).await?.into_iter().map(with_key).collect();
        Ok(Some(ScanPage::by_key(request, rows, keys.last().copied().filter(|_| !is_last))))
    }
}

fn scan_request(filter: &Filter, rows: usize) -> ScanRequest {
    // This character may have replaced invalid UTF-8, in which case the database cannot match the string.
    const LOSSY: char = char::REPLACEMENT_CHARACTER;
    let is_exact = |key: &Key| !key.aggregate_type().contains(LOSSY) && !key.aggregate_id().contains(LOSSY);
    let parts = filter.event_type.iter().flat_map(|glob| glob.as_str().split(['*', '?', LOSSY]));
    let longest_part = parts.filter(|part| !part.is_empty()).max_by_key(|part| part.len());
    let only_retries = filter.state == Some(StateFilter::Failed);
    ScanRequest {
        source: match filter.state.map(StateFilter::status) {
            Some(StateFilter::Pending) => Source::Pending,
            Some(StateFilter::Dead) => Source::Dead,
            _ => Source::All,
        },
        rows,
        only_processed: filter.state == Some(StateFilter::Processed),
        only_retries,
        pending_state: filter
            .state
            .filter(|state| matches!(state, StateFilter::Ready | StateFilter::Waiting | StateFilter::Blocked))
            .map(StateFilter::as_str),
        only_failed: only_retries
            || filter.error.is_some()
            || filter.exact_error.as_ref().is_some_and(|text| !text.is_empty()),
        aggregate: filter.aggregate.clone().filter(is_exact),
        idempotency_key: filter.idempotency_key.clone(),
        event_type_part: longest_part.map(str::to_owned),
        since: filter.since.map(clamp_time),
        until: filter.until.map(clamp_time),
        ..ScanRequest::default()
    }
}
