//! Problems of the setup that need an operator, but do not stop a relay.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use posthaste::Error;
use posthaste::dialect::checks::multi_primary_warning;

use crate::connection::Purpose;
use crate::schema::{Sequence, missing_wake_row};
use crate::table::{Table, statements};

statements! { other_writers }

pub(crate) struct Warnings {
    table: Arc<Table>,
    sequence: Arc<Sequence>,
    /// The warning from resolving the search path.
    pub(crate) search_path: Option<String>,
    /// Whether the setup warnings were logged or returned to a caller.
    has_reported: AtomicBool,
}

impl Warnings {
    pub(crate) fn new(table: Arc<Table>, sequence: Arc<Sequence>, search_path: Option<String>) -> Self {
        Self { table, sequence, search_path, has_reported: AtomicBool::default() }
    }

    pub(crate) async fn all(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::from_iter(self.sequence.check_lag().await?);
        // An error is ignored, because a monitoring role may lack the privilege.
        if let Ok(Some(problem)) = missing_wake_row(&self.table, "checking the wake table").await {
            warnings.push(format!("{problem}; run `posthaste migrate` to restore it"));
        }
        warnings.extend(self.setup().await);
        Ok(warnings)
    }

    /// Logs a lagging sequence. Also logs the setup warnings once, for an embedded relay whose program does not request
    /// them.
    pub(super) async fn log(&self) -> Result<(), Error> {
        if !self.has_reported.load(Ordering::Relaxed) {
            for warning in self.setup().await {
                tracing::warn!("{warning}");
            }
        }
        if let Some(warning) = self.sequence.check_lag().await? {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    pub(crate) async fn multi_primary(&self) -> Result<Option<String>, Error> {
        let sql = Sql::new(self.table.name()).other_writers;
        let signs = self.table.query(Purpose::Other, "checking replication", &sql, &[]).await?;
        Ok(signs.first().map(|row| multi_primary_warning(row.get("sign"))))
    }

    async fn setup(&self) -> Vec<String> {
        self.has_reported.store(true, Ordering::Relaxed);
        let multi_primary = self.multi_primary().await.ok().flatten();
        self.search_path.iter().cloned().chain(multi_primary).collect()
    }
}
