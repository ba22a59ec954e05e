//! The operator's side.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use posthaste::dialect::{Deleted, headers_from_json, processed_count, rows_to_examine};
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Admin, Count, DeadSelection, DestinationInfo, Error, Glob, ListFilter, MessageDetails, MessageId,
    MessageInfo, Migration, Mode, Purge, PurgeReport, Purged, RelayInfo, State, Stats, unknown_destination,
};
use tokio_postgres::Row;
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::connection::session::{Purpose, no_row};
use crate::maintenance::partitions::PartitionPlan;
use crate::ops::bloat::{self, Answer};
use crate::ops::repair as actions;
use crate::ops::search as scan;
use crate::schema::migrator::ALL;
use crate::store::handle::{Inner, PostgresStore};
use crate::table::value::{
    Text, attempts, count, duration, idempotency_key, lane, limit, micros, text, time,
};

/// How many rows a page of a walk has.
const PAGE: usize = 1_000;

#[async_trait]
impl Admin for PostgresStore {
    /// Also creates the first partitions of a new partitioned outbox.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        let applied = self.inner().await?.migrate(&ALL).await?;
        if let Some(every) = self.current().options.partition.filter(|_| !applied.is_empty()) {
            self.maintain_partitions(&PartitionPlan::new(every).retention(None)).await?;
        }
        match self.inner().await?.add_enqueue_function().await {
            Ok(_) => {}
            Err(error) if error.kind() == posthaste::ErrorKind::Unavailable => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "the enqueue function was not installed; only SQL producers use it");
            }
        }
        if let Err(error) = self.current().try_add_relay_health().await? {
            tracing::warn!(%error, "relay-health was not added; relays work without it");
        }
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.inner().await?.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<posthaste::Addition>, Error> {
        self.inner().await?.additions().await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        self.inner().await?.apply_addition(name).await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.offline().migrations()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        self.inner().await?.stats(cap).await
    }

    /// Lists in order of enqueueing; where all states or the processed ones are asked for, in order of the ids, which
    /// hold the time at which they were made.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        let params = [(id.as_uuid() as _, Type::UUID)];
        let rows = self
            .inner()
            .await?
            .run(Purpose::Other, "showing a message", &self.current().sql.show, &params)
            .await?;
        Ok(rows.first().map(to_details))
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.inner().await?.mend("redriving", selection, mode, Mend::Redrive).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.inner().await?.mend("discarding", selection, mode, Mend::Discard).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let inner = self.inner().await?;
        let processed = inner.purge_processed(purge.older_than, purge.limit).await?;
        let left = if purge.include_dead { purge.limit - processed.rows } else { 0 };
        let dead = inner.purge_dead(purge.older_than, left).await?;
        let purged = Purged { processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok(PurgeReport::new(purged, (processed.locked + dead.locked) as u64))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        scan::scan(self.inner().await?, request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        actions::apply(self.inner().await?, action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        scan::count_enqueued(self.inner().await?, mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        let inner = self.inner().await?;
        inner.run(Purpose::Other, "ending backoffs", &inner.sql.end_backoff, &[]).await?;
        inner.waker.wake();
        Ok(())
    }

    async fn relay_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.inner().await?.relay_reports().await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<Count>, Error> {
        let (inner, rows) = (self.inner().await?, rows_to_examine(cap));
        let counts =
            inner.run(Purpose::Other, "counting", &inner.sql.count_processed, &[(&rows, Type::INT8)]).await?;
        Ok(counts.first().map(|row| processed_count(cap, row.get("processed"), row.get("examined"))))
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let params = [(&destination as _, Type::TEXT), (&paused as _, Type::BOOL)];
        let rows = self
            .inner()
            .await?
            .run(Purpose::Other, "pausing", &self.current().sql.set_paused, &params)
            .await?;
        let known: Vec<String> = rows.iter().map(|row| row.get("name")).collect();
        if !known.iter().any(|name| name == destination) {
            return Err(unknown_destination(destination, &known));
        }
        Ok(rows.iter().any(|row| row.get("changed")))
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.inner().await?.warnings().await
    }
}

/// What is done with dead rows.
#[derive(Clone, Copy)]
enum Mend {
    Redrive,
    Discard,
    /// Deletes those given up longer ago than this, and waits for no lock on one.
    Purge(Duration),
}

/// A dead row that may be mended.
struct Dead {
    id: Uuid,
    seq: i64,
    lane: i16,
    event_type: String,
    parks: bool,
}

impl Inner {
    /// Walks the dead rows of a selection, oldest first, and redrives or discards them in bounded steps.
    async fn mend(
        &self,
        operation: &str,
        selection: &DeadSelection,
        mode: Mode,
        mend: Mend,
    ) -> Result<u64, Error> {
        let ids: Option<Vec<Uuid>> = match selection {
            DeadSelection::Ids(ids) => Some(ids.iter().map(|id| *id.as_uuid()).collect()),
            DeadSelection::EventType(_) | DeadSelection::All => None,
        };
        let glob = match selection {
            DeadSelection::EventType(glob) => Some(glob),
            DeadSelection::Ids(_) | DeadSelection::All => None,
        };
        let (mut mended, mut after) = (0, i64::MIN);
        let most = match mode {
            Mode::DryRun => u64::MAX,
            Mode::UpTo(most) => most,
        };
        while mended < most {
            let (mut dead, last) = self.dead_page(operation, after, ids.as_ref(), glob, None, PAGE).await?;
            dead.truncate(usize::try_from(most - mended).unwrap_or(usize::MAX));
            mended += match mode {
                Mode::DryRun => dead.len() as u64,
                Mode::UpTo(_) => self.mend_page(operation, &dead, mend).await?,
            };
            let Some(last) = last else { break };
            after = dead.last().map_or(last, |dead| if mended < most { last } else { dead.seq });
        }
        Ok(mended)
    }

    /// A page of dead rows that match, and the last one looked at unless there are no more.
    async fn dead_page(
        &self,
        operation: &str,
        after: i64,
        ids: Option<&Vec<Uuid>>,
        glob: Option<&Glob>,
        older_than: Option<Duration>,
        most: usize,
    ) -> Result<(Vec<Dead>, Option<i64>), Error> {
        let (page, older_than) = (limit(most), older_than.map(micros));
        let params = [
            (&after as _, Type::INT8),
            (&page as _, Type::INT8),
            (&ids as _, Type::UUID_ARRAY),
            (&older_than as _, Type::INT8),
        ];
        let rows = self.run(Purpose::Other, operation, &self.sql.dead, &params).await?;
        let last = rows.last().filter(|_| rows.len() >= most).map(|row| row.get("seq"));
        let dead = |row: &Row| Dead {
            id: row.get("id"),
            seq: row.get("seq"),
            lane: row.get("lane"),
            event_type: text(row.get("event_type")),
            parks: row.get("parks"),
        };
        let mut dead: Vec<_> = rows.iter().map(dead).collect();
        dead.retain(|dead| glob.is_none_or(|glob| glob.matches(&dead.event_type)));
        Ok((dead, last))
    }

    async fn mend_page(&self, operation: &str, dead: &[Dead], mend: Mend) -> Result<u64, Error> {
        if dead.is_empty() {
            return Ok(0);
        }
        let ids: Vec<_> = dead.iter().map(|dead| dead.id).collect();
        // A redrive always moves a lane's revision on, a discard where a key goes on.
        let moves_on = |dead: &&Dead| dead.parks || matches!(mend, Mend::Redrive);
        let mut lanes: Vec<_> = dead.iter().filter(moves_on).map(|dead| dead.lane).collect();
        lanes.sort_unstable();
        lanes.dedup();
        let mut params = vec![(&ids as _, Type::UUID_ARRAY), (&lanes as _, Type::INT2_ARRAY)];
        let age;
        let sql = match mend {
            Mend::Redrive => &self.sql.redrive,
            Mend::Discard => &self.sql.discard,
            Mend::Purge(older_than) => {
                age = micros(older_than);
                params.push((&age as _, Type::INT8));
                &self.sql.purge_dead
            }
        };
        let rows = self.run(Purpose::Other, operation, sql, &params).await?;
        let row = rows.first().ok_or_else(|| self.error(operation, no_row(operation)))?;
        self.waker.wake();
        Ok(count(row.get("mended")) as u64)
    }

    /// Deletes dead rows that were given up longer ago than an age. Those that somebody has locked are passed over.
    async fn purge_dead(&self, older_than: Duration, most: usize) -> Result<Deleted, Error> {
        let (mut deleted, mut after) = (Deleted::default(), i64::MIN);
        while deleted.rows < most {
            let left = most - deleted.rows;
            let (mut dead, last) =
                self.dead_page("purging", after, None, None, Some(older_than), PAGE.min(left)).await?;
            dead.truncate(left);
            let rows = self.mend_page("purging", &dead, Mend::Purge(older_than)).await?;
            deleted += Deleted::out_of(dead.len(), usize::try_from(rows).unwrap_or(left));
            let Some(last) = last else { break };
            after = last;
        }
        Ok(deleted)
    }

    async fn count_messages(&self, operation: &str, max_rows: Option<i64>) -> Result<Vec<Row>, Error> {
        let mut ready: Option<Vec<Uuid>> = None;
        if max_rows.is_some() {
            let params = [(&max_rows as _, Type::INT8), (&ready as _, Type::UUID_ARRAY)];
            ready = match bloat::query(
                self,
                operation,
                (&self.sql.stats, &params),
                (&self.sql.bitmap_ready, &params),
            )
            .await?
            {
                Answer::Index(rows) => return Ok(rows),
                Answer::Bitmap(rows) => Some(rows.iter().map(|row| row.get(0)).collect()),
            };
        }
        self.run(
            Purpose::Other,
            operation,
            &self.sql.stats,
            &[(&max_rows, Type::INT8), (&ready, Type::UUID_ARRAY)],
        )
        .await
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        let operation = "counting";
        let session = self.session(Purpose::Other, operation).await?;
        let visible = session.within(self.check_row_security(&session, &[""], &["SELECT"])).await;
        session.finish(visible).map_err(|failure| self.error(operation, failure))?;
        let look_at = cap.map(|cap| i64::try_from(cap).unwrap_or(i64::MAX).saturating_add(1));
        let rows = self.count_messages(operation, look_at).await?;
        let relays = self.run(Purpose::Other, operation, &self.sql.relays, &[]).await?;
        let destinations = self.run(Purpose::Other, operation, &self.sql.destinations, &[]).await?;
        let row = rows.first().ok_or_else(|| self.error(operation, no_row(operation)))?;
        let get = |name: &str| count(row.get(name)) as u64;
        let is_partial = |looked_at: &str| cap.is_some_and(|cap| get(looked_at) > cap);
        let capped = |count: u64, partial: bool| Count {
            count: count.min(cap.unwrap_or(u64::MAX)),
            capped: partial || cap.is_some_and(|cap| count > cap),
        };
        let (ready_partial, held_partial) = (is_partial("ready_looked_at"), is_partial("held_looked_at"));
        // Only a scheduled or dead row can block others.
        let may_wait = held_partial || ready_partial && get("held_looked_at") + get("dead") > 0;
        let blocked = get("ready_blocked") + get("held_blocked");
        Ok(Stats {
            ready: capped(
                get("ready_looked_at") - get("ready_blocked") + get("due"),
                ready_partial || held_partial,
            ),
            waiting: capped(get("ready_blocked") + get("held_looked_at") - get("due"), may_wait),
            blocked: capped(blocked, may_wait),
            dead: capped(get("dead"), false),
            oldest_ready_age: row
                .get::<_, Option<_>>("oldest")
                .map(|oldest| time(row.get("now")).duration_since(time(oldest)).unwrap_or_default()),
            lanes_total: count(row.get("lanes")),
            lanes_leased: count(row.get("leased")),
            relays: relays.iter().map(to_relay).collect(),
            destinations: destinations.iter().map(to_destination).collect(),
        })
    }
}

fn to_relay(row: &Row) -> RelayInfo {
    let left: i64 = row.get("lease_left");
    RelayInfo {
        id: row.get::<_, Uuid>("id").to_string(),
        name: row.get("name"),
        lanes: count(row.get("lanes")),
        lease_left: (left > 0).then(|| duration(left)),
        destinations: row.get("destinations"),
        unrouted: count(row.get("unrouted")) as u64,
    }
}

fn to_destination(row: &Row) -> DestinationInfo {
    DestinationInfo {
        name: row.get("name"),
        paused_for: row.get::<_, Option<i64>>("paused_for").map(duration),
        relays: count(row.get("relays")),
        lanes: count(row.get("lanes")),
    }
}

pub(crate) fn to_info(row: &Row) -> MessageInfo {
    let blocked = row.get::<_, Option<Uuid>>("blocked_by").is_some();
    let state = match row.get::<_, i16>("status") {
        0 if blocked || row.get("waits") => State::Waiting,
        0 => State::Ready,
        1 => State::Processed,
        _ => State::Dead,
    };
    MessageInfo {
        id: MessageId::from_stored(row.get("id")),
        state,
        event_type: text(row.get("event_type")),
        aggregate_type: text(row.get("aggregate_type")),
        aggregate_id: text(row.get("aggregate_id")),
        attempts: attempts(row.get("attempts")),
        enqueued_at: time(row.get("created_at")),
        next_attempt_at: row.get::<_, Option<_>>("next_attempt_at").map(time),
        settled_at: row.get::<_, Option<_>>("processed_at").map(time),
        last_error: row.get::<_, Option<_>>("last_error").map(text),
    }
}

fn to_details(row: &Row) -> MessageDetails {
    let payload: Option<&[u8]> = row.get("payload");
    MessageDetails {
        info: to_info(row),
        lane: lane(row.get("lane")),
        content_type: row.get::<_, Option<_>>("content_type").map(text),
        headers: headers_from_json(row.get::<_, Text<'_>>("headers").0),
        idempotency_key: idempotency_key(row.get("idempotency_key")),
        payload: payload.map(Bytes::copy_from_slice),
        blocked_by: row.get::<_, Option<Uuid>>("blocked_by").map(MessageId::from_stored),
    }
}
