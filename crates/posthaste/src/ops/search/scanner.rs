//! Reads the rows that match a filter, in bounded steps.

use super::filter::Filter;
use super::reader::Reader;
use super::source::{ScanOrder, scan_request};
use crate::Error;
use crate::messages::record::Position;
use crate::ops::budgets::scans::SLOW_ROWS;
use crate::stores::admin::{Entry, ScanPage, ScanRequest, Source};

impl<'a> Reader<'a> {
    /// Starts a scan on the [source](super::source) for the filter.
    pub(crate) async fn scan(self, filter: &'a Filter) -> Result<Scanner<'a>, Error> {
        self.scan_in(filter, None).await
    }

    /// As [`scan`](Self::scan), but in the order of an earlier page if there is one.
    pub(super) async fn scan_in(
        self,
        filter: &'a Filter,
        required: Option<ScanOrder>,
    ) -> Result<Scanner<'a>, Error> {
        filter.check()?;
        let mut order = ScanOrder::Default;
        let mut request = scan_request(filter, self.limits.rows);
        let mut missing_index = None;
        if !filter.ids.is_empty() {
            request.source = Source::Ids(filter.ids.clone());
        } else if let Some(entry) =
            self.find(filter.key_as_id()).await?.filter(|entry| entry.idempotency_key.is_none())
        {
            request.source = Source::Ids(vec![entry.info.id]);
        } else {
            let indexes = self.useful_indexes(&request).await?;
            missing_index = indexes.missing;
            if let Some(index) = indexes.choose(&request.source, required)? {
                if !index.has_order_of(&request.source) {
                    order = ScanOrder::Of(index);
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
            examined: 0,
            skipped: 0,
            is_finished: false,
        })
    }

    /// Visits every match. Returns whether the time limit ended the scan early.
    pub(crate) async fn visit(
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

pub(crate) struct Scanner<'a> {
    reader: Reader<'a>,
    filter: &'a Filter,
    /// The next step.
    pub(crate) request: ScanRequest,
    pub(super) order: ScanOrder,
    pub(crate) missing_index: Option<&'static str>,
    examined: usize,
    /// The rows that did not match. Those of the last step are unknown.
    skipped: usize,
    pub(crate) is_finished: bool,
}

impl Scanner<'_> {
    /// Starts again on the rows in the filter's state. Returns false if the scan reads those already.
    pub(crate) fn restart_on_state(&mut self) -> bool {
        if self.order == ScanOrder::Default {
            return false;
        }
        self.request = scan_request(self.filter, self.reader.limits.rows);
        self.order = ScanOrder::Default;
        self.examined = 0;
        true
    }

    /// Whether another step may start. A full step's worth of rows is examined regardless of the time, so that paging
    /// advances on a slow connection.
    pub(crate) fn can_continue(&self) -> bool {
        !self.is_finished && (self.examined < self.reader.limits.rows || self.reader.has_time())
    }

    /// Whether enough work went into rows that did not match to suggest an index.
    pub(crate) fn was_slow(&self) -> bool {
        self.skipped >= SLOW_ROWS
    }

    /// Moves the scan back to just after a row.
    pub(super) fn rewind(&mut self, after: Position) {
        self.request.after = Some(after);
        self.is_finished = false;
    }

    /// Returns the next matches with their scan keys. There may be none although the scan is not finished.
    pub(crate) async fn step(&mut self) -> Result<Vec<(Position, Entry)>, Error> {
        let ScanPage { mut rows, edge } = self.read_source().await?;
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
                Ok(ScanPage::by_sequence(request, self.reader.lookup_matching(ids, request).await?, None))
            }
            _ => self.reader.scan_messages(request).await,
        }
    }
}
