//! Replaces the content of a message.

use posthaste::internal::{CliHint, Edit};
use posthaste::ops::CANCELLED;
use posthaste::{Error, ErrorKind, MessageId};

use crate::connection::{Purpose, Session, first_results, get};
use crate::error::Failure;
use crate::history;
use crate::read::LargeJson;
use crate::table::value::{Literal, bytes, created_ts, int, micros, text, uuid};
use crate::table::{Table, statements};

statements! { struct Sql { lock, amend, revise } }

/// The errors with which a JSON column of MySQL refuses a value.
const INVALID_JSON: [u16; 3] = [3140, 3144, 3157];

pub(crate) async fn stored_headers(
    table: &Table,
    large_json: &LargeJson,
    id: MessageId,
) -> Result<Option<Vec<u8>>, Error> {
    let mut session = table.session(Purpose::Other, Edit::OPERATION).await?;
    let headers = large_json.read_column(&mut session, id, "headers").await;
    table.finish(session, Edit::OPERATION, headers).await
}

pub(crate) async fn apply(table: &Table, edit: &Edit) -> Result<bool, Error> {
    let mut session = table.session(Purpose::Other, Edit::OPERATION).await?;
    let changed = apply_in(table, &mut session, edit).await.map_err(explain_refusal);
    table.finish(session, Edit::OPERATION, changed).await
}

async fn apply_in(table: &Table, session: &mut Session, edit: &Edit) -> Result<bool, Failure> {
    let sql = Sql::new(&table.name);
    let id = *edit.id.as_uuid();
    let update = sql.amend.bind(&[
        ("content", assignments(edit)),
        ("id", uuid(id)),
        ("created_ts", int(created_ts(id))),
    ]);
    if update.len() >= session.max_packet() {
        let error =
            Error::new(ErrorKind::PayloadTooLarge, "the new content must fit in half of max_allowed_packet");
        return Err(Failure::Mapped(error.with_cli_hint(CliHint::PacketLimit)));
    }

    let lock = sql.lock.bind(&[
        ("lane", int(edit.lane.0)),
        ("commit_time", int(micros(Edit::COMMIT_TIME))),
        ("cancelled", bytes(CANCELLED.as_bytes())),
        ("id", uuid(id)),
        ("created_ts", int(created_ts(id))),
    ]);
    let [_begin, _lane, locked] = first_results(session.query(&format!("START TRANSACTION;{lock}")).await?)?;
    let Some(row) = locked.rows.first() else {
        session.query("COMMIT").await?;
        return Ok(false);
    };

    let step = int(get::<i64>(row, "may_be_in_flight")?);
    let revise = sql.revise.bind(&[("step", step), ("lane", int(edit.lane.0))]);
    history::add_entry(table, session, id, &edit.event).await?;
    session.query(&update).await?;
    session.query(&format!("{revise};COMMIT")).await?;
    Ok(true)
}

/// The assignments to the columns that change.
fn assignments(edit: &Edit) -> Literal {
    let headers = format!("headers = {}", text(&edit.headers).as_sql());
    let Some(payload) = &edit.payload else { return Literal::raw(headers) };

    // A JSON or text column needs a string, and a binary one stores the same bytes.
    let payload = str::from_utf8(payload).map_or_else(|_| bytes(payload), text);
    Literal::raw(format!("{headers}, payload = {}, tombstone = 0", payload.as_sql()))
}

fn explain_refusal(failure: Failure) -> Failure {
    let is_not_json =
        failure.is_invalid_stored_json() || failure.code().is_some_and(|code| INVALID_JSON.contains(&code));
    let text = if is_not_json {
        "the outbox has a JSON column, which refuses the content; give valid JSON"
    } else if failure.is_refused_text() {
        "a column of the outbox cannot store the content, because of its characters or its length"
    } else {
        return failure;
    };
    Failure::Mapped(Error::new(ErrorKind::InvalidMessage, text))
}
