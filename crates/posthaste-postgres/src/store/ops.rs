//! The interface for health checks.

use async_trait::async_trait;
use posthaste::dialect::checks;
use posthaste::{Diagnose, DiagnoseOptions, Finding};

use super::handle::PostgresStore;
use crate::ops::diagnostics::Diagnostics;

#[async_trait]
impl Diagnose for PostgresStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        let jobs = match self.jobs().await {
            Ok(jobs) => jobs,
            Err(error) => return vec![checks::failed("connection", &error)],
        };
        let diagnostics = Diagnostics {
            table: &jobs.table,
            schema: &jobs.schema,
            additions: &jobs.additions,
            row_security: &jobs.row_security,
            sequence: &jobs.sequence,
            notifier: &jobs.notifier,
            partitions: &jobs.partitions,
            warnings: &jobs.warnings,
        };
        diagnostics.run(self, options).await
    }
}
