//! Reads a page: by `pending.rs` if little is pending and nothing is due, otherwise by `snapshot.rs`.

use posthaste::dialect::{Selection, fill_payloads, revision_in_epoch};
use posthaste::{Error, Fetched, Page};

use crate::connection::{Session, Use};
use crate::error::Failure;
use crate::store::Inner;

const DOING: &str = "reading";

impl Inner {
    pub(crate) async fn fetch(&self, selection: &Selection<'_>) -> Result<Fetched, Error> {
        if selection.read.scans.is_empty() {
            return Ok(Fetched::new(Page::default()));
        }
        let mut session = self.session(Use::Read, DOING).await?;
        let fetched = self.fetch_in(&mut session, selection).await;
        session.done(fetched).await.map_err(|failure| self.error(DOING, failure))
    }

    async fn fetch_in(&self, session: &mut Session, selection: &Selection<'_>) -> Result<Fetched, Failure> {
        let order = self.order_in(session).await?;
        self.watermarks.begin_fetch(session.epoch(), order);
        let mut horizon = None;
        let (mut fetched, deferred) =
            if let Some(found) = self.read_pending(session, order, selection).await? {
                found
            } else {
                session.require_primary();
                if selection.wants_horizon {
                    horizon = Some(self.read_horizon(session, order).await?);
                }
                self.read_snapshot(session, order, selection).await?
            };
        self.add_watermarks(session, order, selection.read, horizon, &mut fetched).await?;
        let mut payloads = self.read_payloads(session, &deferred).await?;
        fill_payloads(&mut fetched.page, &deferred, |id| payloads.remove(&id.as_uuid().as_u128()));
        fetched.page = self.reload_truncated(session, fetched.page).await?;
        let epoch = session.epoch().wrapping_add(self.watermarks.resets());
        for reached in &mut fetched.page.reached {
            reached.revision = revision_in_epoch(reached.revision, epoch);
        }
        Ok(fetched)
    }
}
