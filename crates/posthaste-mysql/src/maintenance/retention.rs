//! Tidying up, one relay at a time, in small steps.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use posthaste::dialect::{Deleted, warn_about_locked_rows};
use posthaste::{Error, UpkeepReport, UpkeepRequest};
use uuid::Uuid;

use crate::connection::session::{Purpose, get, get_uuid};
use crate::settle::row;
use crate::store::handle::Inner;
use crate::table::value::{Literal, after_id, bytes, int, limit, list, micros, uuid};

const OPERATION: &str = "tidying up";
const PURGING: &str = "purging";
/// How many rows are looked at for each that may be deleted.
const SCAN_FACTOR: usize = 4;
/// How many rows one statement deletes.
const MAX_ROWS_PER_STATEMENT: usize = 500;
pub(crate) const PROCESSED: i8 = 1;
pub(crate) const DEAD: i8 = -1;

/// How far the purge of processed rows has come. It begins at the start each time, where the oldest rows are, and then
/// goes on from where it was, so that rows that were processed late cannot hide others for ever.
#[derive(Debug, Default)]
pub(crate) struct Purger(Mutex<Uuid>);

impl Purger {
    fn position(&self) -> Uuid {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, position: Uuid) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = position;
    }
}

/// A stretch of settled rows that was looked through.
pub(crate) struct SettledRange {
    /// Those that are old enough, and whether each parks its key.
    pub(crate) expired: Vec<(Uuid, bool)>,
    /// The last that was looked at, unless there is nothing behind it.
    pub(crate) last: Option<Uuid>,
}

impl Inner {
    pub(crate) async fn upkeep(&self, request: &UpkeepRequest) -> Result<UpkeepReport, Error> {
        let values = [("relay", uuid(request.relay.0)), ("duration", int(micros(request.lease)))];
        if self.change(Purpose::Other, OPERATION, &self.sql.acquire_lease.bind(&values)).await? == 0 {
            return Ok(UpkeepReport::default());
        }
        let messages = match request.keep_processed {
            Some(keep) => self.purge_processed(keep, request.limit).await?,
            None => Deleted::default(),
        };
        let keys = match request.keep_keys {
            Some(keep) => self.purge_keys(keep, request.limit).await?,
            None => Deleted::default(),
        };
        let inbox = match request.keep_inbox {
            Some(keep) => self.purge_inbox(keep, request.limit).await?,
            None => Deleted::default(),
        };
        self.change(Purpose::Other, OPERATION, &self.sql.delete_stopped_relays.text()).await?;
        let (purged, keys_purged, inbox_purged) = (messages.rows, keys.rows, inbox.rows);
        let more = request.limit > 0 && purged.max(keys_purged).max(inbox_purged) >= request.limit;
        if !more {
            warn_about_locked_rows(messages.locked, keys.locked, inbox.locked);
            self.log_multi_primary().await;
        }
        Ok(UpkeepReport { ours: true, purged, keys_purged, inbox_purged, more })
    }

    /// Deletes processed rows that were settled longer ago than an age.
    pub(crate) async fn purge_processed(
        &self,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<Deleted, Error> {
        let (mut purged, last) = self.purge_behind(Uuid::nil(), older_than, max_rows).await?;
        let Some(start_ends_at) = last.filter(|_| purged.rows < max_rows) else { return Ok(purged) };
        // The start was looked through. Go on from where the last walk came to.
        let from = self.purger.position().max(start_ends_at);
        let (more, last) = self.purge_behind(from, older_than, max_rows - purged.rows).await?;
        self.purger.set(last.unwrap_or_default());
        purged += more;
        Ok(purged)
    }

    async fn purge_behind(
        &self,
        after: Uuid,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<(Deleted, Option<Uuid>), Error> {
        let scan_limit = max_rows.saturating_mul(SCAN_FACTOR).max(1_000);
        let SettledRange { expired, last } = self.select(PROCESSED, after, older_than, scan_limit).await?;
        let ids: Vec<_> = expired.iter().map(|(id, _)| *id).collect();
        let deleted = self.delete_settled(PROCESSED, &ids, older_than, max_rows).await?;
        // Where the limit cuts it short, the walk goes on behind what was tried.
        let tried = &ids[..deleted.rows + deleted.locked];
        Ok((deleted, if tried.len() < ids.len() { tried.last().copied() } else { last }))
    }

    /// Looks through settled rows behind an id.
    pub(crate) async fn select(
        &self,
        status: i8,
        after: Uuid,
        older_than: Duration,
        max_rows: usize,
    ) -> Result<SettledRange, Error> {
        let values = [
            ("status", int(status)),
            ("after", after_id(after)),
            ("age", int(micros(older_than))),
            ("limit", limit(max_rows)),
        ];
        let rows = self.run(Purpose::Other, PURGING, &self.sql.settled_rows.bind(&values)).await?;
        let mut range = SettledRange { expired: Vec::new(), last: None };
        for row in &rows {
            let id = get_uuid(row, "id").map_err(|failure| self.error(PURGING, failure))?;
            range.last = Some(id);
            if row.get("old").unwrap_or(false) {
                range.expired.push((id, row.get("parked").unwrap_or(false)));
            }
        }
        range.last = range.last.filter(|_| rows.len() >= max_rows);
        Ok(range)
    }

    /// Deletes up to `most` settled rows by primary key, in small transactions, if they are still settled and old enough.
    /// Locked rows do not use up the limit.
    pub(crate) async fn delete_settled(
        &self,
        status: i8,
        mut ids: &[Uuid],
        older_than: Duration,
        max_rows: usize,
    ) -> Result<Deleted, Error> {
        let mut deleted = Deleted::default();
        while deleted.rows < max_rows && !ids.is_empty() {
            let chunk;
            (chunk, ids) = ids.split_at(MAX_ROWS_PER_STATEMENT.min(max_rows - deleted.rows).min(ids.len()));
            let values = [
                ("rows", list(chunk.iter().map(|id| row(*id)))),
                ("status", int(status)),
                ("age", int(micros(older_than))),
            ];
            deleted += self.delete(chunk.len(), &self.sql.delete_expired.bind(&values)).await?;
        }
        Ok(deleted)
    }

    /// Runs a statement that deletes those of `expired` rows that are not locked.
    async fn delete(&self, expired: usize, sql: &str) -> Result<Deleted, Error> {
        let rows = self.change(Purpose::Other, PURGING, sql).await?;
        Ok(Deleted::out_of(expired, usize::try_from(rows).unwrap_or(expired).min(expired)))
    }

    async fn purge_keys(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let age = ("age", int(micros(older_than)));
        let select = self.sql.expired_keys.bind(&[age.clone(), ("limit", limit(max_rows))]);
        let mut keys = Vec::new();
        for row in self.run(Purpose::Other, PURGING, &select).await? {
            let key: Vec<u8> =
                get(&row, "idempotency_key").map_err(|failure| self.error(PURGING, failure))?;
            keys.push(bytes(&key));
        }
        self.delete_by_key(&keys, |keys| self.sql.delete_keys.bind(&[("keys", keys), age.clone()])).await
    }

    pub(crate) async fn purge_inbox(&self, older_than: Duration, max_rows: usize) -> Result<Deleted, Error> {
        let age = ("age", int(micros(older_than)));
        let select = self.sql.expired_inbox_entries.bind(&[age.clone(), ("limit", limit(max_rows))]);
        let mut entries = Vec::new();
        for row in self.run(Purpose::Other, PURGING, &select).await? {
            let column = |name| get::<Vec<u8>>(&row, name).map_err(|failure| self.error(PURGING, failure));
            let (consumer, message) = (bytes(&column("consumer")?), bytes(&column("message_id")?));
            entries.push(Literal::raw(format!("({},{})", consumer.as_sql(), message.as_sql())));
        }
        self.delete_by_key(&entries, |entries| {
            self.sql.delete_inbox_entries.bind(&[("entries", entries), age.clone()])
        })
        .await
    }

    /// Deletes rows of a side table by primary key, in small transactions.
    async fn delete_by_key(
        &self,
        keys: &[Literal],
        statement: impl Fn(Literal) -> String,
    ) -> Result<Deleted, Error> {
        let mut deleted = Deleted::default();
        for chunk in keys.chunks(MAX_ROWS_PER_STATEMENT) {
            let sql = statement(list(chunk.iter().cloned()));
            deleted += self.delete(chunk.len(), &sql).await?;
        }
        Ok(deleted)
    }
}
