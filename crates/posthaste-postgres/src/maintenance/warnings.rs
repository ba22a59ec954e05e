//! Problems of the setup that need an operator, but do not stop a relay.

use std::sync::atomic::Ordering;

use posthaste::Error;
use posthaste::dialect::checks::multi_primary_warning;

use crate::connection::session::Purpose;
use crate::store::handle::Inner;

impl Inner {
    pub(crate) async fn multi_primary(&self) -> Result<Option<String>, Error> {
        let sql = self.table.fill(include_str!("other_writers.sql"), 0);
        let signs = self.run(Purpose::Other, "checking replication", &sql, &[]).await?;
        Ok(signs.first().map(|row| multi_primary_warning(row.get("sign"))))
    }

    pub(crate) async fn warnings(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::from_iter(self.sequence_lag().await?);
        let wake = self.run(Purpose::Other, "checking the wake table", &self.sql.wake_missing, &[]).await;
        // A monitoring role may lack the privilege.
        if wake.is_ok_and(|rows| rows.iter().any(|row| row.get(0))) {
            let table = self.table.qualified("wake");
            warnings.push(format!(
                "{table} is empty, so relays only poll; run `posthaste migrate` to restore it"
            ));
        }
        warnings.extend(self.setup_warnings().await);
        Ok(warnings)
    }

    /// Logs the warnings about the setup once, for an embedded relay whose program does not ask for them.
    pub(crate) async fn log_setup_warnings(&self) {
        if !self.has_warned.load(Ordering::Relaxed) {
            for warning in self.setup_warnings().await {
                tracing::warn!("{warning}");
            }
        }
    }

    async fn setup_warnings(&self) -> Vec<String> {
        self.has_warned.store(true, Ordering::Relaxed);
        let schema = self.location.get().and_then(|location| location.warning.clone());
        schema.into_iter().chain(self.multi_primary().await.ok().flatten()).collect()
    }
}
