//! The [`PendingIndexes`] implementation.

use async_trait::async_trait;
use posthaste::internal::pending::{
    BlockingGroup, Census, Entries, LaneSpan, PendingIndexes, Slice, Window, WindowGroup,
};
use posthaste::ops::store::ScanRequest;
use posthaste::{Error, Position};

use super::handle::PostgresStore;
use crate::ops::{pending, search};

#[async_trait]
impl PendingIndexes for PostgresStore {
    async fn census(&self, limits: Entries) -> Result<Census, Error> {
        pending::census(self.table().await?, limits).await
    }

    async fn lane_spans(&self, rows: u32) -> Result<Vec<LaneSpan>, Error> {
        pending::lane_spans(self.table().await?, rows).await
    }

    async fn scan_keys(&self, request: &ScanRequest, slice: Slice) -> Result<Vec<Position>, Error> {
        search::scan_keys(self.table().await?, request, &slice).await
    }

    async fn group_blocking(&self, rows: u32) -> Result<Vec<BlockingGroup>, Error> {
        pending::group_blocking(self.table().await?, rows).await
    }

    async fn group_unscheduled(&self, windows: &[Window], rows: u32) -> Result<Vec<WindowGroup>, Error> {
        pending::group_unscheduled(self.table().await?, windows, rows).await
    }
}
