//! Checks that the triggers and the routine of an adoption exist, and can work.

use super::catalog::Table;
use super::registry::Adoption;
use super::triggers::{Role, Trigger};
use super::visibility::{is_hidden, sees_triggers};
use crate::database::dialect::{Dialect, fill};
use crate::database::session::{Fault, Name, Session};

/// The state of an adoption, from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AdoptionHealth {
    Working,
    /// The triggers exist, but the user lacks the privileges to check the named part, such as `its rows`.
    Unverified(&'static str),
    /// No trigger has this name, and the user lacks the privileges to see whether the trigger was renamed.
    Unknown(String),
    /// Rows are forwarded, but outlive their receipts.
    Unpruned(String),
    /// Several triggers handle each row.
    Duplicated(String),
    /// Rows are forwarded, but look unsent.
    Unmarked(String),
    /// Rows are not forwarded.
    Broken(String),
}

pub(super) async fn health(session: &mut Session, adoption: &Adoption) -> Result<AdoptionHealth, Fault> {
    let source = adoption.source(session);
    let is_mysql = session.dialect == Dialect::MySql;
    let table = Table::describe(session, &source).await?;
    if table.is_none() && !(is_mysql && is_denied(session, &source).await) {
        return Ok(AdoptionHealth::Broken("the table does not exist".to_owned()));
    }

    let mut health = trigger_health(session, adoption, Role::Forward).await?;
    for (role, is_expected) in
        [(Role::Mark, is_mysql && adoption.marks_rows), (Role::Prune, !adoption.keeps_rows)]
    {
        if is_expected {
            health = health.max(trigger_health(session, adoption, role).await?);
        }
    }
    if matches!(health, AdoptionHealth::Broken(_)) {
        return Ok(health);
    }

    let Some(table) = table else {
        return Ok(if matches!(health, AdoptionHealth::Unverified(_)) {
            AdoptionHealth::Unverified("its columns")
        } else {
            health
        });
    };
    let is_missing = |name: &&String| table.columns.iter().all(|column| column.name != **name);
    if let Some(name) = adoption.columns.iter().find(is_missing) {
        return Ok(AdoptionHealth::Broken(format!("its column {name:?} was renamed or dropped")));
    }
    if !has_routine(session, adoption).await? {
        return Ok(AdoptionHealth::Broken(format!(
            "{} is missing, so every INSERT fails",
            adoption.object("enqueue")
        )));
    }
    Ok(health)
}

/// Whether the table has the trigger that forwards its new rows.
pub(super) async fn has_forwarding_trigger(
    session: &mut Session,
    adoption: &Adoption,
) -> Result<bool, Fault> {
    Ok(!matches!(trigger_health(session, adoption, Role::Forward).await?, AdoptionHealth::Broken(_)))
}

async fn trigger_health(
    session: &mut Session,
    adoption: &Adoption,
    role: Role,
) -> Result<AdoptionHealth, Fault> {
    let source = adoption.source(session);
    let (suffix, table, effect, failed): (_, _, _, fn(String) -> AdoptionHealth) = match role {
        Role::Forward | Role::Caller => {
            ("forward", source.clone(), "new rows are not published", AdoptionHealth::Broken)
        }
        Role::Mark => {
            ("mark", source.clone(), "forwarded rows are not marked as sent", AdoptionHealth::Unmarked)
        }
        Role::Prune => ("prune", session.own("key"), "the table keeps growing", AdoptionHealth::Unpruned),
    };
    let name = adoption.object(suffix);
    if !sees_triggers(session, &table).await? {
        // `_gho` is the usual suffix of the triggers that gh-ost copies.
        let exists = is_hidden(session, &table.schema, &name).await
            || is_hidden(session, &table.schema, &format!("{name}_gho")).await;
        return Ok(if exists {
            AdoptionHealth::Unverified("their definer")
        } else {
            AdoptionHealth::Unknown(name)
        });
    }

    let all = Trigger::on(session, &table).await?;
    let found: Vec<_> = all.iter().filter(|it| it.role(session, adoption) == Some(role)).collect();
    let enabled: Vec<_> = found.iter().copied().filter(|it| it.is_enabled).collect();
    let Some(first) = enabled.first().or(found.first()).copied().or(all.iter().find(|it| it.name == name))
    else {
        return Ok(failed(format!("the trigger {name} is missing, so {effect}")));
    };
    let owner = owner_health(session, &first.owner).await?;
    let name = &first.name;

    // When SQLite renames a table, it changes the triggers that mention it, even if another table then takes its name.
    let lacks = |keyword: &str| {
        let wanted = format!("{} {keyword} ", session.dialect.quote(&source.table));
        session.dialect == Dialect::Sqlite && !first.code.to_lowercase().contains(&wanted.to_lowercase())
    };
    Ok(match (role, &enabled[..]) {
        _ if matches!(owner, AdoptionHealth::Broken(_)) => owner,
        _ if found.is_empty() => failed(format!("the trigger {name} has other code, so {effect}")),
        (_, []) => failed(format!("the trigger {name} is disabled, so {effect}")),
        (Role::Forward | Role::Mark, [_, second, ..]) => {
            // To a second trigger that marks rows, each row looks as if it was inserted as sent.
            let marks = all.iter().filter(|it| it.role(session, adoption) == Some(Role::Mark));
            let effect = if marks.count() > 1 {
                "rows are marked as sent without being published; insert those rows again after the repair"
            } else {
                "rows can be published twice"
            };
            AdoptionHealth::Duplicated(format!(
                "the triggers {name} and {} are duplicates, so {effect}",
                second.name
            ))
        }
        (Role::Forward, _) if adoption.marks_rows && lacks("SET") => {
            AdoptionHealth::Unmarked(format!("the trigger {name} marks the rows of another table"))
        }
        (Role::Prune, _) if lacks("WHERE") => {
            failed(format!("the trigger {name} deletes from another table"))
        }
        _ => owner,
    })
}

/// Whether the routine of `enqueue.sql` exists.
pub(super) async fn has_routine(session: &mut Session, adoption: &Adoption) -> Result<bool, Fault> {
    let name = Name { table: adoption.object("enqueue"), ..session.own("") };
    if session.dialect == Dialect::Sqlite {
        return Ok(!Trigger::on(session, &name).await?.is_empty());
    }
    // The call changes nothing: the state 1 means that the row was sent, so the routine returns at once.
    let call = format!("SELECT {{enqueue}}(1{})", ", NULL".repeat(12));
    match session.query(&fill(&call, &adoption.names(session)).concat()).await {
        Err(fault) if ["42883", "1305"].contains(&fault.code.as_str()) => Ok(false),
        Err(fault) if !fault.is_denied() && fault.code != "1290" => Err(fault),
        _ => Ok(true),
    }
}

async fn owner_health(session: &mut Session, owner: &str) -> Result<AdoptionHealth, Fault> {
    let dialect = session.dialect;
    let user = session.dialect.literal(owner);
    let (sql, problem) = match dialect {
        Dialect::Sqlite => return Ok(AdoptionHealth::Working),
        Dialect::MySql => (
            format!("SELECT COUNT(*) FROM mysql.user WHERE CONCAT(User, '@', Host) = {user}"),
            "does not exist",
        ),
        Dialect::Postgres => {
            let may = [("", "INSERT"), ("key", "INSERT"), ("wake", "SELECT")].map(|(suffix, privilege)| {
                let table = dialect.literal(&session.own(suffix).qualified(dialect));
                format!("has_table_privilege({user}, {table}, '{privilege}')")
            });
            (format!("SELECT ({})::int", may.join(" AND ")), "may not enqueue")
        }
    };
    match session.count(&sql).await {
        Ok(0) => Ok(AdoptionHealth::Broken(format!(
            "the trigger's definer {owner} {problem}, so every INSERT fails"
        ))),
        Ok(_) => Ok(AdoptionHealth::Working),
        Err(fault) if fault.is_denied() => Ok(AdoptionHealth::Unverified("their definer")),
        Err(fault) => Err(fault),
    }
}

async fn is_denied(session: &mut Session, table: &Name) -> bool {
    let sql = format!("SELECT 1 FROM {} LIMIT 0", table.qualified(session.dialect));
    session.query(&sql).await.is_err_and(|fault| fault.is_denied())
}
