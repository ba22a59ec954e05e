//! The health checks of the store.

use async_trait::async_trait;
use posthaste::{Diagnose, DiagnoseOptions, Finding};

use crate::store::handle::MySqlStore;

#[async_trait]
impl Diagnose for MySqlStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        self.0.diagnostics.diagnose(self, options).await
    }
}
