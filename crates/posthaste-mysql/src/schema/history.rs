//! The addition `history`: a column of the message table.

use posthaste::Error;
use posthaste::internal::history::COLUMN;
use posthaste::internal::schema::LISTING;

use crate::connection::{Purpose, Session};
use crate::error::Failure;
use crate::history::column_query;
use crate::schema::alter::alter;
use crate::schema::layout::{self, COLUMN_COMMENT};
use crate::table::{Table, statements};

statements! { struct Sql { copies_to_add_column } }

/// The statements that add the column unless it exists.
pub(crate) fn repeatable_sql(table: &Table) -> String {
    layout::unless_column_exists(&table.name, "", COLUMN, &format!("ALTER TABLE {} {}", table.name, clause()))
}

/// Whether producers would wait while the column is added.
pub(crate) async fn is_blocking(table: &Table) -> Result<bool, Error> {
    let sql = Sql::new(&table.name).copies_to_add_column.bind(&table.catalog_name(""));
    Ok(!table.query(Purpose::Other, LISTING, &sql).await?.is_empty())
}

pub(super) async fn add(table: &Table, session: &mut Session) -> Result<(), Failure> {
    alter(table, session, &clause()).await?;
    table.history.forget();
    Ok(())
}

/// Gives a new branch the column if its outbox has it. A grant on the column can be copied only if the column exists.
pub(super) async fn inherit(session: &mut Session, outbox: &Table, branch: &Table) -> Result<(), Failure> {
    if session.rows(&column_query(outbox)).await?.is_empty() { Ok(()) } else { add(branch, session).await }
}

/// The column's name and type.
pub(super) fn definition() -> String {
    format!("{COLUMN} MEDIUMBLOB NULL COMMENT '{COLUMN_COMMENT}'")
}

fn clause() -> String {
    format!("ADD COLUMN {}", definition())
}
