//! [`Follower`] for SQLite.

use async_trait::async_trait;
use posthaste::Error;
use posthaste::internal::follow::{Existing, Follower, LOOKBACK, Polled, Started};
use posthaste::internal::positions::{Positions, Unseen};

use super::handle::SqliteStore;
use crate::ops::follow::{arrivals, head};

struct Cursor {
    store: SqliteStore,
    after: i64,
}

pub(super) async fn start(store: SqliteStore, existing: Existing) -> Result<Started, Error> {
    let head = store.run(|jobs, session| head(&jobs.table, session)).await?;
    let after = match existing {
        Existing::Skip => head,
        Existing::Report => head.saturating_sub(LOOKBACK),
    };
    let unseen = Unseen::by_sequence(Positions::after(after));
    Ok(Started { follower: Box::new(Cursor { store, after }), head, unseen })
}

#[async_trait]
impl Follower for Cursor {
    async fn poll(&mut self, _source_lag: u64) -> Result<Polled, Error> {
        let after = self.after;
        let head = self.store.run(|jobs, session| head(&jobs.table, session)).await?;
        if head < after {
            return Ok(Polled::Renumbered);
        }

        let rows = self.store.run(move |jobs, session| arrivals(&jobs.table, session, after)).await?;
        self.after = rows.last().map_or(head, |row| row.position);
        Ok(Polled::Rows(rows, None))
    }
}
