//! Finds the branches of an outbox, and moves messages into them in one transaction. `script.rs` writes its statements.

mod script;

use std::collections::BTreeSet;

use mysql_async::Row;
use posthaste::Error;
use posthaste::dialect::MySqlTable;
use posthaste::fan_out::{Transfer, branch_pattern, branch_table, destinations_of};

use self::script::Script;
use crate::connection::{Purpose, Session, first, get};
use crate::error::{DEADLOCK, Failure, MAX_ATTEMPTS};
use crate::table::value::text;
use crate::table::{Table, statements};

statements! { struct Sql { registered, tables } }

/// The table of a destination's branch, in the outbox's database.
pub(crate) fn table_of(outbox: &Table, destination: &str) -> Result<MySqlTable, Error> {
    let name = MySqlTable::quote(&branch_table(&outbox.name.derived(""), destination));
    MySqlTable::parse(&format!("{}.{name}", MySqlTable::quote(&outbox.database)))
}

/// The destinations whose branch exists.
pub(crate) async fn existing(table: &Table) -> Result<BTreeSet<String>, Error> {
    let operation = "finding the branches";
    let names = |rows: &[Row]| {
        let names: Result<Vec<String>, _> = rows.iter().map(|row| get(row, "name")).collect();
        names.map_err(|failure| table.error(operation, failure))
    };
    let sql = Sql::new(&table.name);
    let mut outbox = table.name.derived("");
    let values = [("database", text(&table.database)), ("pattern", text(&branch_pattern(&outbox)))];
    let rows = table.query(Purpose::Other, operation, &sql.tables.bind(&values)).await?;
    let mut tables = names(&rows)?;
    if first(&rows, "ignores_case").unwrap_or(false) {
        tables.iter_mut().chain([&mut outbox]).for_each(|name| name.make_ascii_lowercase());
    }

    let registered = async { names(&table.query(Purpose::Other, operation, &sql.registered.text()).await?) };
    destinations_of(&outbox, &tables, registered).await
}

pub(crate) async fn transfer(table: &Table, transfer: &Transfer) -> Result<usize, Error> {
    let branches = transfer.copies.keys().map(|name| Ok(table_of(table, name)?.qualified("")));
    let branches: Vec<_> = branches.collect::<Result<_, Error>>()?;
    let operation = format!("moving messages into {}", branches.join(", "));
    let mut attempts = 0;
    loop {
        attempts += 1;
        let mut session = table.session(Purpose::Settle, &operation).await?;
        let script = Script::new(table, &session, transfer, &branches)?;
        let mut moved = run(table, &mut session, &script).await;
        // Otherwise the connection is closed, which frees the uploaded values.
        if !script.has_uploads() {
            moved = session.finish(moved).await;
        }
        match moved {
            Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
            moved => return moved.map_err(|failure| table.error(&operation, failure)),
        }
    }
}

/// Returns the number of deleted rows.
async fn run(table: &Table, session: &mut Session, script: &Script) -> Result<usize, Failure> {
    let mut results = Vec::new();
    for sql in script.round_trips() {
        session.set_time_limit(table.timeout);
        results.extend(session.query(&sql).await?);
    }
    let deleted = results.iter().nth_back(1).map_or(0, |result| result.affected);
    Ok(usize::try_from(deleted).unwrap_or(0))
}
