//! Reads and writes the column of the addition `history`.

use posthaste::internal::history::{ATTEMPT_MARKER, FailedAttempt, HistoryEntry, decode};
use posthaste::ops::CANCELLED;
use posthaste::{Error, MessageId};
use uuid::Uuid;

use crate::connection::{Purpose, Session, get};
use crate::error::{DEADLOCK, Failure, WITHOUT_CHECKS};
use crate::table::value::{Literal, bytes, created_ts, lossy, primary_keys, uuid};
use crate::table::{MAX_ARMS, Table, statements};

statements! { struct Sql { has_column, load, older_entries, prepend, record_attempts, record_repair } }

const READING: &str = "reading the history";
const RECORDING: &str = "recording failed attempts";

pub(crate) async fn is_installed(table: &Table) -> Result<bool, Error> {
    has_column(table, Purpose::Other).await
}

/// As [`is_installed`], for a relay. The connection for other calls may be busy with a slow count.
pub(crate) async fn is_kept(table: &Table) -> Result<bool, Error> {
    table.history.get(has_column(table, Purpose::Settle)).await
}

async fn has_column(table: &Table, purpose: Purpose) -> Result<bool, Error> {
    Ok(!table.query(purpose, READING, &column_query(table)).await?.is_empty())
}

/// The query that returns a row if the column exists.
pub(crate) fn column_query(table: &Table) -> String {
    Sql::new(&table.name).has_column.bind(&table.catalog_name(""))
}

pub(crate) async fn load(table: &Table, id: MessageId) -> Result<Option<Vec<HistoryEntry>>, Error> {
    if !is_installed(table).await? {
        return Ok(None);
    }
    let sql = Sql::new(&table.name).load.bind(&[("id", uuid(*id.as_uuid()))]);
    let Some(row) = table.query(Purpose::Other, READING, &sql).await?.pop() else {
        return Ok(Some(Vec::new()));
    };
    let stored: Option<_> = get(&row, "history").map_err(|failure| table.error(READING, failure))?;
    Ok(Some(decode(&lossy(stored.unwrap_or_default()))))
}

pub(crate) async fn record_attempts(table: &Table, attempts: &[FailedAttempt]) -> Result<(), Error> {
    let sql = Sql::new(&table.name);
    for chunk in attempts.chunks(MAX_ARMS) {
        let rows: Vec<_> = chunk.iter().map(attempt_row).collect();
        let statement = sql.record_attempts.bind(&[
            ("attempts", Literal::raw(rows.join(" UNION ALL "))),
            ("prepend", prepend(&sql, "NULL", Literal::raw("v.event"))),
            ("cancelled", bytes(CANCELLED.as_bytes())),
        ]);

        let mut session = table.session(Purpose::Other, RECORDING).await?;
        let written = update(&mut session, &statement).await;
        table.finish(session, RECORDING, written).await.inspect_err(|_| table.history.forget())?;
    }
    Ok(())
}

/// Records a repair in its transaction. If the server refuses that, the transaction continues without it.
pub(crate) async fn record_repair(
    table: &Table,
    session: &mut Session,
    ids: &[Uuid],
    event: &str,
) -> Result<(), Failure> {
    if session.rows(&column_query(table)).await?.is_empty() {
        return Ok(());
    }

    let sql = Sql::new(&table.name);
    let statement = sql.record_repair.bind(&[
        ("prepend", prepend(&sql, "USER()", bytes(event.as_bytes()))),
        ("rows", primary_keys(ids.iter().copied())),
    ]);
    match update(session, &statement).await {
        Err(failure) if failure.is_fatal() || failure.code() == Some(DEADLOCK) => Err(failure),
        _ => Ok(()),
    }
}

fn attempt_row(attempt: &FailedAttempt) -> String {
    let id = *attempt.record.id.as_uuid();
    format!(
        "SELECT {} AS id, {} AS created_ts, {} AS attempts, {} AS event",
        uuid(id).as_sql(),
        created_ts(id),
        attempt.attempts,
        bytes(attempt.event.as_bytes()).as_sql()
    )
}

/// `user` is an SQL expression.
fn prepend(sql: &Sql, user: &str, event: Literal) -> Literal {
    let older = sql.older_entries.bind(&[("marker", bytes(ATTEMPT_MARKER.as_bytes()))]);
    let values = [("user", Literal::raw(user)), ("event", event), ("older", Literal::raw(older))];
    Literal::raw(sql.prepend.bind(&values))
}

async fn update(session: &mut Session, statement: &str) -> Result<(), Failure> {
    match session.query(statement).await {
        Err(failure) if failure.is_invalid_stored_json() => {
            session.query(&format!("{WITHOUT_CHECKS}{statement}")).await.map(drop)
        }
        result => result.map(drop),
    }
}
