//! Whether the user can see the triggers of a table. Without the privilege, MySQL silently omits them from its catalog.

use posthaste::Glob;

use super::triggers::Trigger;
use crate::database::dialect::Dialect;
use crate::database::session::{Fault, Name, Session};
use crate::failure::Failure;

pub(super) async fn sees_triggers(session: &mut Session, table: &Name) -> Result<bool, Fault> {
    if session.dialect != Dialect::MySql
        || Trigger::on(session, table).await?.iter().any(|it| !it.code.is_empty())
    {
        return Ok(true);
    }

    // Unlike information_schema, this includes the privileges of active roles.
    let grants = session.query("SHOW GRANTS").await?.concat();
    let has = |verb| grants.iter().filter_map(|line| line.strip_prefix(verb)).any(|it| covers(it, table));
    Ok(has("GRANT ") && !has("REVOKE "))
}

/// Refuses to change an adoption whose triggers could be overlooked.
pub(super) async fn require_triggers(session: &mut Session, table: &Name) -> Result<(), Failure> {
    if sees_triggers(session, table).await? {
        return Ok(());
    }
    Err(Failure::failed(format!("this user cannot see the triggers of {table}"))
        .hint("the user needs TRIGGER, and the other privileges in docs/migrating.md"))
}

/// Whether a trigger exists that the user may not see. A missing one gives another error.
pub(super) async fn is_hidden(session: &mut Session, schema: &str, trigger: &str) -> bool {
    let name = Name { schema: schema.to_owned(), table: trigger.to_owned() }.qualified(Dialect::MySql);
    session.query(&format!("SHOW CREATE TRIGGER {name}")).await.is_err_and(|fault| fault.is_denied())
}

/// Whether `PRIVILEGES ON OBJECT …` includes the TRIGGER privilege on a table.
fn covers(grant: &str, table: &Name) -> bool {
    let Some((privileges, object)) = grant.split_once(" ON ") else { return false };
    if !privileges.split(", ").any(|it| ["TRIGGER", "ALL PRIVILEGES"].contains(&it)) {
        return false;
    }

    let database = object.strip_prefix('`').and_then(|rest| rest.split_once("`.* "));
    object.starts_with("*.* ")
        || object.starts_with(&format!("{} ", table.qualified(Dialect::MySql)))
        || database.is_some_and(|(pattern, _)| glob(&pattern.replace("``", "`")).matches(&table.schema))
}

/// Converts a pattern of `LIKE`.
fn glob(pattern: &str) -> Glob {
    let mut characters = pattern.chars();
    let converted = std::iter::from_fn(|| match characters.next()? {
        '\\' => characters.next(),
        '%' => Some('*'),
        '_' => Some('?'),
        other => Some(other),
    });
    Glob::new(converted.collect::<String>())
}
