//! Shows one message, and decodes the summary of a message that lists show.

use std::sync::Arc;

use bytes::Bytes;
use mysql_async::Row;
use posthaste::dialect::{headers_from_json, key_from_bytes};
use posthaste::{Error, MessageDetails, MessageId, MessageInfo, State};
use uuid::Uuid;

use crate::connection::{Purpose, Session, get, get_uuid};
use crate::error::Failure;
use crate::read::LargeJson;
use crate::table::value::{attempts, lane, lossy, system_time, uuid};
use crate::table::{OrderCache, Table, statements};

statements! { struct Sql { show } }

pub(crate) struct Inspector {
    table: Arc<Table>,
    sql: Sql,
    order: Arc<OrderCache>,
    large_json: Arc<LargeJson>,
}

impl Inspector {
    pub(crate) fn new(table: &Arc<Table>, order: &Arc<OrderCache>, large_json: &Arc<LargeJson>) -> Self {
        Self {
            table: table.clone(),
            sql: Sql::new(&table.name),
            order: order.clone(),
            large_json: large_json.clone(),
        }
    }

    pub(crate) async fn show(&self, id: MessageId) -> Result<Option<MessageDetails>, Error> {
        let operation = "showing a message";
        let mut session = self.table.session(Purpose::Other, operation).await?;
        let details = self.show_in(&mut session, id).await;
        self.table.finish(session, operation, details).await
    }

    async fn show_in(&self, session: &mut Session, id: MessageId) -> Result<Option<MessageDetails>, Failure> {
        let show = self.order.get_in(session).await?.bind(&self.sql.show, &[("id", uuid(*id.as_uuid()))]);
        let Some(row) = session.rows(&show).await?.pop() else { return Ok(None) };
        let mut details = decode_details(&row)?;
        // An empty value may be JSON that the server truncated.
        if details.payload.as_ref().is_some_and(Bytes::is_empty) {
            details.payload = self.large_json.read_column(session, id, "payload").await?.map(Bytes::from);
        }
        if get::<Option<Vec<u8>>>(&row, "headers")?.is_some_and(|json| json.is_empty()) {
            details.headers = headers_from_json(
                &self.large_json.read_column(session, id, "headers").await?.unwrap_or_default(),
            );
        }
        Ok(Some(details))
    }
}

pub(super) fn decode_info(row: &Row) -> Result<MessageInfo, Failure> {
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
