//! Finds out which privileges this user has.

use posthaste::Error;
use posthaste::internal::grants::{Held, Object, split_columns};

use super::roles::ROLES;
use crate::connection::Purpose;
use crate::error::Failure;
use crate::table::Table;

const OPERATION: &str = "reading the privileges";
/// Access to a database, a table or a column is denied.
const ACCESS_DENIED: [u16; 3] = [1044, 1142, 1143];

/// The privileges of the documented roles that this user has.
pub(crate) async fn load(table: &Table) -> Result<Vec<Held>, Error> {
    let grants = Grants::load(table).await?;
    let mut held = Vec::new();
    for (object, privilege) in ROLES.distinguishing() {
        let (name, columns) = split_columns(privilege);
        let is_held = match (object, name) {
            (Object::Table(suffix), "SELECT") if !columns.is_empty() => {
                let statement =
                    format!("SELECT {} FROM {}", columns.join(", "), table.name.qualified(suffix));
                is_allowed(table, &statement).await.map_err(|failure| table.error(OPERATION, failure))?
            }
            (Object::Table(suffix), "SELECT" | "INSERT" | "UPDATE" | "DELETE") => {
                let column = columns.last().copied().unwrap_or(unrepaired_column(suffix));
                probe(table, suffix, name, column).await.map_err(|failure| table.error(OPERATION, failure))?
            }
            // A grant on the database covers its tables.
            (Object::Schema, "SELECT" | "INSERT" | "UPDATE") => {
                probe(table, "relay", name, probed_column("relay"))
                    .await
                    .map_err(|failure| table.error(OPERATION, failure))?
            }
            // The released grants of a migrator lack this one.
            (Object::Schema, "TRIGGER") => true,
            _ => grants.mention(name),
        };
        held.extend(is_held.then_some((object, privilege)));
    }
    Ok(held)
}

/// Tests a privilege with `EXPLAIN`, which honours roles and wildcard grants and executes nothing.
pub(crate) async fn probe(
    table: &Table,
    suffix: &str,
    privilege: &str,
    column: &str,
) -> Result<bool, Failure> {
    let name = table.name.qualified(suffix);
    let statement = match privilege {
        "INSERT" => format!("INSERT IGNORE INTO {name} ({column}) SELECT 0 FROM DUAL"),
        "UPDATE" => format!("UPDATE {name} SET {column} = 0"),
        "DELETE" => format!("DELETE FROM {name}"),
        _ => format!("SELECT * FROM {name}"),
    };
    is_allowed(table, &statement).await
}

async fn is_allowed(table: &Table, statement: &str) -> Result<bool, Failure> {
    let mut session = table.connections.session(Purpose::Other, table.timeout).await?;
    let explained = session.rows(&format!("EXPLAIN {statement} WHERE FALSE")).await;
    match session.finish(explained).await {
        Err(failure) if failure.code().is_some_and(|code| ACCESS_DENIED.contains(&code)) => Ok(false),
        explained => explained.map(|_| true),
    }
}

/// A column of the table with this suffix, for the statements that test privileges.
pub(crate) fn probed_column(suffix: &str) -> &'static str {
    match suffix {
        "lane" => "token",
        "destination" => "number",
        "relay" => "unrouted",
        "key" => "created_at",
        "inbox" => "seen_at",
        "migrations" => "version",
        _ => "status",
    }
}

/// A column that an operator may not update, and that so stands for its whole table.
fn unrepaired_column(suffix: &str) -> &'static str {
    match suffix {
        "" => "event_type",
        "lane" => "owner",
        _ => probed_column(suffix),
    }
}

/// The output of `SHOW GRANTS`, for the privileges that no harmless statement can test.
pub(crate) struct Grants(Vec<String>);

impl Grants {
    pub(crate) async fn load(table: &Table) -> Result<Self, Error> {
        let rows = table.query(Purpose::Other, OPERATION, "SHOW GRANTS").await?;
        Ok(Self(rows.iter().filter_map(|row| row.get_opt(0)?.ok()).collect()))
    }

    /// Whether the user has a privilege on any object.
    pub(crate) fn mention(&self, privilege: &str) -> bool {
        let lists = self.0.iter().filter_map(|grant| grant.strip_prefix("GRANT ")?.split(" ON ").next());
        lists.flat_map(|list| list.split(", ")).any(|name| name == privilege || name == "ALL PRIVILEGES")
    }
}
