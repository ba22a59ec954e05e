//! Writes the `GRANT` statements of roles.

use posthaste::Error;
use posthaste::dialect::MySqlTable;
use posthaste::internal::grants::{GrantRequest, Object};

use super::account;
use super::roles::ROLES;
use crate::connection::{Purpose, first};
use crate::table::Table;

/// The statements for one message table.
pub(crate) async fn statements(
    table: &Table,
    request: &GrantRequest,
    has_procedure: bool,
) -> Result<Vec<String>, Error> {
    let mut statements = Vec::new();
    for (role, grantee) in &request.grantees {
        let grantee = account::parse(grantee)?;
        for (object, privileges) in ROLES.needs(*role, table.is_branch) {
            let name = match object {
                Object::Schema => whole_database(table, request.is_online).await?,
                Object::Table(suffix) => qualified(table, suffix),
                Object::Routine(suffix) if has_procedure => format!("PROCEDURE {}", qualified(table, suffix)),
                Object::Routine(_) | Object::Sequence => continue,
            };
            statements.push(format!("GRANT {} ON {name} TO {grantee}", privileges.join(", ")));
        }
    }
    Ok(statements)
}

pub(super) fn qualified(table: &Table, suffix: &str) -> String {
    format!("{}.{}", MySqlTable::quote(&table.database), MySqlTable::quote(&table.name.derived(suffix)))
}

/// In a grant on a whole database its name is a pattern, unless MySQL's `partial_revokes` is on.
async fn whole_database(table: &Table, is_online: bool) -> Result<String, Error> {
    let name = if is_online && has_partial_revokes(table).await? {
        table.database.clone()
    } else {
        table.database.replace('\\', r"\\").replace('_', r"\_").replace('%', r"\%")
    };
    Ok(format!("{}.*", MySqlTable::quote(&name)))
}

async fn has_partial_revokes(table: &Table) -> Result<bool, Error> {
    let sql = "SHOW GLOBAL VARIABLES LIKE 'partial_revokes'";
    let rows = table.query(Purpose::Other, "reading the server's settings", sql).await?;
    Ok(first::<String>(&rows, "Value").is_ok_and(|value| value == "ON"))
}
