//! The [`PendingIndexes`] implementation.

use async_trait::async_trait;
use posthaste::internal::pending::{
    BlockingGroup, Census, Entries, LaneSpan, PendingIndexes, Slice, Window, WindowGroup,
};
use posthaste::ops::store::ScanRequest;
use posthaste::{Error, Position};

use super::handle::SqliteStore;
use crate::ops::{pending, search};

#[async_trait]
impl PendingIndexes for SqliteStore {
    async fn census(&self, limits: Entries) -> Result<Census, Error> {
        self.run(move |jobs, session| pending::census(&jobs.table, session, limits)).await
    }

    async fn lane_spans(&self, rows: u32) -> Result<Vec<LaneSpan>, Error> {
        self.run(move |jobs, session| pending::lane_spans(&jobs.table, session, rows)).await
    }

    async fn scan_keys(&self, request: &ScanRequest, slice: Slice) -> Result<Vec<Position>, Error> {
        let request = request.clone();
        self.run(move |jobs, session| search::scan_keys(&jobs.table, session, &request, &slice)).await
    }

    async fn group_blocking(&self, rows: u32) -> Result<Vec<BlockingGroup>, Error> {
        self.run(move |jobs, session| pending::group_blocking(&jobs.table, session, rows)).await
    }

    async fn group_unscheduled(&self, windows: &[Window], rows: u32) -> Result<Vec<WindowGroup>, Error> {
        let windows = windows.to_vec();
        self.run(move |jobs, session| pending::group_unscheduled(&jobs.table, session, &windows, rows)).await
    }
}
