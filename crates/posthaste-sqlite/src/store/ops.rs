//! [`Diagnose`] for SQLite.

use async_trait::async_trait;
use posthaste::{Diagnose, DiagnoseOptions, Finding};

use super::handle::SqliteStore;

#[async_trait]
impl Diagnose for SqliteStore {
    async fn diagnose(&self, _: &DiagnoseOptions) -> Vec<Finding> {
        self.jobs.diagnostics.run(self).await
    }
}
