//! The operator's side.

use async_trait::async_trait;
use bytes::Bytes;
use mysql_async::Row;
use posthaste::dialect::{headers_from_json, key_from_bytes, processed_count, rows_to_examine};
use posthaste::ops::store::{Enqueued, ScanPage, ScanRequest, Target};
use posthaste::ops::{self, Action};
use posthaste::{
    Admin, DeadSelection, Error, ListFilter, MessageDetails, MessageId, MessageInfo, Migration, Mode, Purge,
    PurgeReport, Purged, State, Stats, unknown_destination,
};
use uuid::Uuid;

use crate::connection::session::{Purpose, Session, first, get, get_uuid};
use crate::error::Failure;
use crate::ops::dead_letters::Change;
use crate::ops::search as scan;
use crate::schema::migrate::ALL;
use crate::store::handle::{Inner, MySqlStore};
use crate::table::value::{attempts, bytes, int, lane, lossy, system_time, uuid};

#[async_trait]
impl Admin for MySqlStore {
    /// Also adds the missing columns and indexes to a velmie/outbox table, and creates the first partitions of a partitioned
    /// one. If it is interrupted, run it again.
    async fn migrate(&self) -> Result<Vec<Migration>, Error> {
        let applied = self.0.migrate(&ALL).await?;
        self.make_first_partitions(&applied).await?;
        if let Err(error) = self.0.add_relay_health().await {
            tracing::warn!(%error, "relay-health was not added; relays work without it");
        }
        Ok(applied)
    }

    async fn pending_migrations(&self) -> Result<Vec<Migration>, Error> {
        self.0.pending_migrations().await
    }

    async fn additions(&self) -> Result<Vec<posthaste::Addition>, Error> {
        self.0.additions().await
    }

    async fn apply_addition(&self, name: &str) -> Result<bool, Error> {
        self.0.apply_addition(name).await
    }

    fn migration_sql(&self) -> Vec<Migration> {
        self.0.migrations()
    }

    async fn stats(&self, cap: Option<u64>) -> Result<Stats, Error> {
        self.0.stats(cap).await
    }

    /// Lists in order of the ids, which hold the time at which they were made.
    async fn list(&self, filter: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
        ops::store::list(self, filter).await
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        let operation = "showing a message";
        let mut session = self.0.session(Purpose::Other, operation).await?;
        let details = self.0.show(&mut session, id).await;
        session.finish(details).await.map_err(|failure| self.0.error(operation, failure))
    }

    async fn redrive(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.0.change_dead("redriving", selection, mode, Change::Redrive).await
    }

    async fn discard(&self, selection: &DeadSelection, mode: Mode) -> Result<u64, Error> {
        self.0.change_dead("discarding", selection, mode, Change::Discard).await
    }

    async fn purge(&self, purge: &Purge) -> Result<Purged, Error> {
        Ok(self.purge_with_report(purge).await?.purged)
    }

    async fn purge_with_report(&self, purge: &Purge) -> Result<PurgeReport, Error> {
        purge.check()?;
        let processed = self.0.purge_processed(purge.older_than, purge.limit).await?;
        let left = if purge.include_dead { purge.limit - processed.rows } else { 0 };
        let dead = self.0.purge_dead(purge.older_than, left).await?;
        let purged = Purged { processed: processed.rows as u64, dead: dead.rows as u64 };
        Ok(PurgeReport::new(purged, (processed.locked + dead.locked) as u64))
    }

    async fn scan_messages(&self, request: &ScanRequest) -> Result<ScanPage, Error> {
        scan::scan(&self.0, request).await
    }

    async fn repair_messages(&self, action: Action, targets: &[Target]) -> Result<u64, Error> {
        self.0.repair_messages(action, targets).await
    }

    async fn count_enqueued(&self, mark: Option<i64>) -> Result<Enqueued, Error> {
        scan::count_enqueued(&self.0, mark).await
    }

    async fn end_backoff(&self) -> Result<(), Error> {
        self.0.end_backoff().await
    }

    async fn relay_reports(&self) -> Result<Vec<posthaste::StoredReport>, Error> {
        self.0.relay_reports().await
    }

    async fn count_processed(&self, cap: Option<u64>) -> Result<Option<posthaste::Count>, Error> {
        let sql = self.0.sql.count_processed.bind(&[("limit", int(rows_to_examine(cap)))]);
        let rows = self.0.run(Purpose::Other, "counting", &sql).await?;
        let processed = first(&rows, "processed").map_err(|failure| self.0.error("counting", failure))?;
        Ok(Some(processed_count(cap, processed, processed)))
    }

    async fn set_paused(&self, destination: &str, paused: bool) -> Result<bool, Error> {
        let operation = "pausing";
        let values = [("name", bytes(destination.as_bytes())), ("paused", int(u8::from(paused)))];
        let changed =
            self.0.change(Purpose::Other, operation, &self.0.sql.set_paused.bind(&values)).await? > 0;
        let rows = self.0.run(Purpose::Other, operation, &self.0.sql.destinations.text()).await?;
        let known = rows.iter().map(|row| get(row, "name")).collect::<Result<Vec<String>, _>>();
        let known = known.map_err(|failure| self.0.error(operation, failure))?;
        if !known.iter().any(|name| name == destination) {
            return Err(unknown_destination(destination, &known));
        }
        Ok(changed)
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        let binlog = self.0.statement_binlog().await?;
        // A proxy may refuse the statement.
        Ok(binlog.into_iter().chain(self.0.multi_primary().await.ok().flatten()).collect())
    }
}

impl Inner {
    async fn show(&self, session: &mut Session, id: MessageId) -> Result<Option<MessageDetails>, Failure> {
        let show = self.order_in(session).await?.bind(&self.sql.show, &[("id", uuid(*id.as_uuid()))]);
        let Some(row) = session.rows(&show).await?.pop() else { return Ok(None) };
        let mut details = decode_details(&row)?;
        // An empty value may be JSON that the server truncated.
        if details.payload.as_ref().is_some_and(Bytes::is_empty) {
            details.payload = self.read_column(session, id, "payload").await?.map(Bytes::from);
        }
        if get::<Option<Vec<u8>>>(&row, "headers")?.is_some_and(|json| json.is_empty()) {
            details.headers =
                headers_from_json(&self.read_column(session, id, "headers").await?.unwrap_or_default());
        }
        Ok(Some(details))
    }
}

pub(crate) fn decode_info(row: &Row) -> Result<MessageInfo, Failure> {
    let blocked = get::<Option<Vec<u8>>>(row, "blocked_by")?.is_some();
    let state = match get::<i64>(row, "status")? {
        0 if blocked || get::<bool>(row, "waits")? => State::Waiting,
        0 => State::Ready,
        1 => State::Processed,
        _ => State::Dead,
    };
    let time = |column| Ok::<_, Failure>(get::<Option<i64>>(row, column)?.map(system_time));
    Ok(MessageInfo {
        id: MessageId::from_stored(get_uuid(row, "id")?),
        state,
        event_type: lossy(get(row, "event_type")?),
        aggregate_type: lossy(get(row, "aggregate_type")?),
        aggregate_id: lossy(get(row, "aggregate_id")?),
        attempts: attempts(get(row, "attempt_count")?),
        enqueued_at: system_time(get(row, "created")?),
        next_attempt_at: time("waits_until")?,
        settled_at: time("settled")?,
        last_error: get::<Option<_>>(row, "last_error")?.map(lossy),
    })
}

fn decode_details(row: &Row) -> Result<MessageDetails, Failure> {
    let tombstone: bool = get(row, "tombstone")?;
    let payload: Option<Vec<u8>> = get(row, "payload")?;
    let blocker: Option<Vec<u8>> = get(row, "blocked_by")?;
    let headers: Option<Vec<u8>> = get(row, "headers")?;
    Ok(MessageDetails {
        info: decode_info(row)?,
        lane: lane(get(row, "lane")?),
        content_type: get::<Option<_>>(row, "content_type")?.map(lossy),
        headers: headers_from_json(headers.as_deref().unwrap_or(b"{}")),
        idempotency_key: get::<Option<Vec<u8>>>(row, "idempotency_key")?
            .filter(|key| !key.is_empty())
            .map(key_from_bytes),
        payload: payload.filter(|_| !tombstone).map(Bytes::from),
        blocked_by: blocker.and_then(|id| Uuid::from_slice(&id).ok()).map(MessageId::from_stored),
    })
}
