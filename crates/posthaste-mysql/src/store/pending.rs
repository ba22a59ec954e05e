//! The [`PendingIndexes`] implementation.

use async_trait::async_trait;
use posthaste::internal::pending::{
    BlockingGroup, Census, Entries, LaneSpan, PendingIndexes, Slice, Window, WindowGroup,
};
use posthaste::ops::store::ScanRequest;
use posthaste::{Error, Position};

use super::handle::MySqlStore;
use crate::ops::{pending, search};

#[async_trait]
impl PendingIndexes for MySqlStore {
    fn scans_by_id(&self) -> bool {
        true
    }

    async fn census(&self, limits: Entries) -> Result<Census, Error> {
        pending::census(&self.0.table, limits).await
    }

    async fn may_have_uncommitted(&self) -> Result<bool, Error> {
        pending::may_have_uncommitted(&self.0.table, &self.0.order).await
    }

    async fn lane_spans(&self, rows: u32) -> Result<Vec<LaneSpan>, Error> {
        pending::lane_spans(&self.0.table, &self.0.order, rows).await
    }

    async fn scan_keys(&self, request: &ScanRequest, slice: Slice) -> Result<Vec<Position>, Error> {
        search::scan_keys(&self.0.table, &self.0.order, request, &slice).await
    }

    async fn group_blocking(&self, rows: u32) -> Result<Vec<BlockingGroup>, Error> {
        pending::group_blocking(&self.0.table, &self.0.order, rows).await
    }

    async fn group_unscheduled(&self, windows: &[Window], rows: u32) -> Result<Vec<WindowGroup>, Error> {
        pending::group_unscheduled(&self.0.table, &self.0.order, windows, rows).await
    }
}
