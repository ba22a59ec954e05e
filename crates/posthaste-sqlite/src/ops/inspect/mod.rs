//! Showing messages to operators.

use std::collections::HashSet;

use posthaste::ops::Entry;
use posthaste::{Error, MessageDetails, MessageId, MessageInfo, State};
use rusqlite::Row;
use rusqlite::types::ValueRef;

use crate::database::{Database, Statement, Step};
use crate::lease::LANE;
use crate::time;
use crate::value::{attempts, headers, idempotency_key, integer, message_id, optional_text, payload, text};

/// Shows one message whole.
pub(crate) fn show(database: &mut Database, id: MessageId) -> Result<Option<MessageDetails>, Error> {
    database.read("showing a message", |step| {
        let Some(seq) = locate(step, &[id])?.pop() else { return Ok(None) };
        let Some(Entry { info, blocked_by, .. }) = Viewer::new(step)?.entry(seq)? else { return Ok(None) };
        step.first(&step.sql.details, [seq], |row| {
            Ok(MessageDetails {
                info,
                lane: LANE,
                content_type: optional_text(row.get_ref(0)?),
                headers: headers(row.get_ref(1)?),
                idempotency_key: idempotency_key(row.get_ref(2)?),
                payload: payload(row.get_ref(3)?),
                blocked_by,
            })
        })
    })
}

/// The positions of the messages with these ids.
pub(crate) fn locate(step: &Step<'_>, ids: &[MessageId]) -> rusqlite::Result<Vec<i64>> {
    let (mut found, mut unknown) = (Vec::new(), HashSet::new());
    for id in ids {
        let seq = step.first(&step.sql.by_id, [id.to_string()], |row| row.get::<_, i64>(0))?;
        found.extend(seq);
        unknown.extend(seq.is_none().then_some(*id));
    }
    found.extend(find_irregular(step, &unknown, true)?);
    Ok(found)
}

/// The positions of dead, and optionally pending, messages whose ids are stored in a form that the index does not find.
pub(crate) fn find_irregular(
    step: &Step<'_>,
    ids: &HashSet<MessageId>,
    pending: bool,
) -> rusqlite::Result<Vec<i64>> {
    let mut statement = step.prepare(&step.sql.unsettled_ids)?;
    let mut rows = statement.query([pending])?;
    let mut found = Vec::new();
    while found.len() < ids.len()
        && let Some(row) = rows.next()?
    {
        if ids.contains(&message_id(row.get_ref(1)?)) {
            found.push(row.get(0)?);
        }
    }
    Ok(found)
}

/// Looks at rows one by one.
pub(crate) struct Viewer<'s> {
    now: i64,
    info: Statement<'s>,
    earlier: Statement<'s>,
}

impl<'s> Viewer<'s> {
    pub(crate) fn new(step: &Step<'s>) -> rusqlite::Result<Self> {
        Ok(Self {
            now: step.now.millis,
            info: step.prepare(&step.sql.info)?,
            earlier: step.prepare(&step.sql.held_before)?,
        })
    }

    /// The row at a position.
    pub(crate) fn entry(&mut self, seq: i64) -> rusqlite::Result<Option<Entry>> {
        let mut rows = self.info.query([seq])?;
        let Some(row) = rows.next()? else { return Ok(None) };
        let mut entry = Entry::new(info(row)?, LANE, seq);
        entry.idempotency_key = idempotency_key(row.get_ref(11)?);
        let (status, status_at) = (integer(row.get_ref(2)?), integer(row.get_ref(9)?));
        drop(rows);
        let info = &mut entry.info;
        if status == 0 {
            entry.is_delayed = info.next_attempt_at > Some(time::from_millis(self.now));
            entry.blocked_by = self.earlier(seq, &info.aggregate_type, &info.aggregate_id)?;
            info.state =
                if entry.is_delayed || entry.blocked_by.is_some() { State::Waiting } else { State::Ready };
        } else {
            info.state = if status == 1 { State::Processed } else { State::Dead };
            info.settled_at = Some(time::from_millis(status_at));
            entry.parks_key =
                info.next_attempt_at.take().is_some() && status != 1 && !info.aggregate_id.is_empty();
        }
        Ok(Some(entry))
    }

    /// The first message of a key that holds up those behind it, if it stands before a position.
    fn earlier(
        &mut self,
        seq: i64,
        aggregate_type: &str,
        aggregate_id: &str,
    ) -> rusqlite::Result<Option<MessageId>> {
        if aggregate_id.is_empty() {
            return Ok(None);
        }
        let mut rows = self.earlier.query((aggregate_type, aggregate_id, seq))?;
        rows.next()?.map(|row| row.get_ref(1).map(message_id)).transpose()
    }
}

/// A row as it is stored. The state is to be judged by the caller.
fn info(row: &Row<'_>) -> rusqlite::Result<MessageInfo> {
    let waits_until = row.get_ref(8)?;
    Ok(MessageInfo {
        id: message_id(row.get_ref(1)?),
        state: State::Ready,
        event_type: text(row.get_ref(3)?).into_owned(),
        aggregate_type: text(row.get_ref(4)?).into_owned(),
        aggregate_id: text(row.get_ref(5)?).into_owned(),
        attempts: attempts(row.get_ref(6)?),
        enqueued_at: time::from_millis(integer(row.get_ref(7)?)),
        next_attempt_at: (waits_until != ValueRef::Null).then(|| time::from_millis(integer(waits_until))),
        settled_at: None,
        last_error: optional_text(row.get_ref(10)?),
    })
}
