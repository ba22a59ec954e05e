//! Moves messages into branches, in one transaction and one round trip.

use std::fmt::Write;
use std::sync::Arc;

use posthaste::dialect::MySqlTable;
use posthaste::fan_out::{Transfer, branch_table};
use posthaste::{Error, Record};
use uuid::Uuid;

use crate::connection::Purpose;
use crate::error::{DEADLOCK, MAX_ATTEMPTS};
use crate::table::value::{Literal, list, primary_key, text};
use crate::table::{OrderCache, Statement, Table, statements};

statements! { struct Sql { lock, insert } }

/// The table of a destination's branch, in the outbox's database.
pub(crate) fn table_of(outbox: &Table, destination: &str) -> Result<MySqlTable, Error> {
    let name = MySqlTable::quote(&branch_table(&outbox.name.derived(""), destination));
    MySqlTable::parse(&format!("{}.{name}", MySqlTable::quote(&outbox.database)))
}

pub(crate) async fn transfer(table: &Table, order: &OrderCache, transfer: &Transfer) -> Result<usize, Error> {
    let branches = transfer.copies.keys().map(|name| Ok(table_of(table, name)?.qualified("")));
    let branches: Vec<_> = branches.collect::<Result<_, Error>>()?;
    let operation = format!("moving messages into {}", branches.join(", "));
    let (sql, order) = (Sql::new(&table.name), order.get(&operation).await?);
    let all = [("rows", rows(&transfer.records))];
    let mut script = format!("START TRANSACTION;{};", sql.lock.bind(&all));
    for (branch, records) in branches.into_iter().zip(transfer.copies.values()) {
        let path = text(&format!("$.\"{}\"", Transfer::POSITION_HEADER));
        let values = [("branch", Literal::raw(branch)), ("rows", rows(records)), ("path", path)];
        let _ = write!(script, "{};", order.bind(&sql.insert, &values));
    }
    let delete = Statement::new(&table.name, include_str!("../settle/delete_settled.sql"));
    let _ = write!(script, "{};COMMIT", delete.bind(&all));
    let mut attempts = 0;
    loop {
        attempts += 1;
        let mut session = table.session(Purpose::Settle, &operation).await?;
        let results = session.query(&script).await;
        match session.finish(results).await {
            Ok(results) => {
                let deleted = results.iter().nth_back(1).map_or(0, |result| result.affected);
                return Ok(usize::try_from(deleted).unwrap_or(0));
            }
            Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
            Err(failure) => return Err(table.error(&operation, failure)),
        }
    }
}

/// The primary keys in ascending order. A list cannot be empty, so it then has one that no message has.
fn rows(records: &[Arc<Record>]) -> Literal {
    let mut ids: Vec<_> = records.iter().map(|record| *record.id.as_uuid()).collect();
    ids.sort_unstable();
    ids.extend(records.is_empty().then(Uuid::new_v4));
    list(ids.into_iter().map(primary_key))
}
