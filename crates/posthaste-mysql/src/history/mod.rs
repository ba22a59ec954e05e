//! Reads and writes the column of the addition `history`.

use posthaste::internal::history::{ATTEMPT_MARKER, FailedAttempt, HistoryEntry, decode};
use posthaste::ops::CANCELLED;
use posthaste::{Error, MessageId};
use uuid::Uuid;

use crate::connection::{Purpose, Session, first_results, get};
use crate::error::{DEADLOCK, Failure, WITHOUT_CHECKS};
use crate::table::value::{Literal, bytes, created_ts, lossy, primary_keys, uuid};
use crate::table::{MAX_ARMS, Table, statements};

statements! { struct Sql { has_column, load, older_entries, prepend, record_attempts, add_entry } }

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

/// Runs an UPDATE of locked rows that also adds `event` to their histories, and returns the number of rows.
///
/// `statement` gets the text for the start of its assignments. If the server refuses the entry, the statement runs without it.
pub(crate) async fn update_with_entry(
    table: &Table,
    session: &mut Session,
    event: Option<&str>,
    statement: impl Fn(Literal) -> String,
) -> Result<u64, Failure> {
    if let Some(event) = event
        && let Some(assignment) = repair_assignment(table, session, event).await?
    {
        match update(session, &statement(Literal::raw(format!("{},", assignment.as_sql())))).await {
            Err(failure) if keeps_transaction(&failure) => {}
            result => return result,
        }
    }
    update(session, &statement(Literal::raw(""))).await
}

/// Adds `event` to the history of a locked row. If the server refuses that, the transaction continues without it.
pub(crate) async fn add_entry(
    table: &Table,
    session: &mut Session,
    id: Uuid,
    event: &str,
) -> Result<(), Failure> {
    let Some(assignment) = repair_assignment(table, session, event).await? else { return Ok(()) };
    let values = [("prepend", assignment), ("rows", primary_keys([id]))];
    match update(session, &Sql::new(&table.name).add_entry.bind(&values)).await {
        Err(failure) if keeps_transaction(&failure) => Ok(()),
        result => result.map(drop),
    }
}

/// The assignment that adds a repair to the history of the row `t`, if the table has the column.
async fn repair_assignment(
    table: &Table,
    session: &mut Session,
    event: &str,
) -> Result<Option<Literal>, Failure> {
    let is_installed = !session.rows(&column_query(table)).await?.is_empty();
    Ok(is_installed.then(|| prepend(&Sql::new(&table.name), "USER()", bytes(event.as_bytes()))))
}

/// Whether the server has rolled back only the statement that failed.
fn keeps_transaction(failure: &Failure) -> bool {
    !failure.is_fatal() && failure.code() != Some(DEADLOCK)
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

/// Returns the number of rows that the statement matched.
async fn update(session: &mut Session, statement: &str) -> Result<u64, Failure> {
    let results = match session.query(statement).await {
        Err(failure) if failure.is_invalid_stored_json() => {
            session.query(&format!("{WITHOUT_CHECKS}{statement}")).await?
        }
        results => results?,
    };
    let [updated] = first_results(results)?;
    Ok(updated.affected)
}
