//! Checks that each adopted table is still forwarded.

use std::time::Duration;

use posthaste::Finding;
use tokio::time::timeout;

use super::catalog::{Table, triggers};
use super::dialect::{Dialect, fill};
use super::registry::{Adoption, RECEIPT, REGISTRY};
use super::results::{CHECK, Results};
use super::session::{Fault, Name, Session};
use crate::database::Target;
use crate::failure::Failure;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The state of an adoption.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Health {
    Working,
    /// The triggers exist, but the user may not see this.
    Unverified(&'static str),
    Broken(String),
}

/// The findings of `posthaste doctor`: at least one per adopted table.
pub(crate) async fn diagnose(target: &Target) -> Vec<Finding> {
    // The other checks report a database that cannot be opened.
    let Ok(Ok(mut session)) = timeout(TIMEOUT, Session::open(target)).await else { return Vec::new() };
    let failure = match timeout(TIMEOUT, findings(&mut session)).await {
        Ok(Ok(findings)) => return findings,
        Ok(Err(fault)) => fault.into(),
        Err(_elapsed) => Failure::failed("the database did not answer in time"),
    };
    let message = format!("adopted tables cannot be checked: {}", failure.text());
    vec![Finding::warning(CHECK, message, failure.hint_or("run the command again"))]
}

async fn findings(session: &mut Session) -> Result<Vec<Finding>, Fault> {
    let mut findings = Vec::new();
    for adoption in Adoption::all(session).await? {
        let source = adoption.source(session);
        let (mut health, mut results) = (health(session, &adoption).await?, Results::default());
        if !matches!(health, Health::Broken(_))
            && let Some(table) = Table::describe(session, &source).await?
        {
            match results.check(session, adoption, &table).await {
                Err(fault) if fault.is_denied() => health = Health::Unverified("its rows"),
                Err(fault) if fault.is_late() || fault.is_busy() => {
                    let message =
                        format!("{source} has its triggers, but its rows could not be checked in time");
                    results.findings.push(Finding::info(
                        CHECK,
                        message,
                        "delete its old rows, or index its status",
                    ));
                }
                result => result?,
            }
        }
        if !results.findings.is_empty() {
            findings.append(&mut results.findings);
            continue;
        }
        findings.push(match health {
            Health::Working if results.has_checked_rows => {
                Finding::ok(CHECK, format!("{source} is forwarded into the outbox"))
            }
            Health::Working => Finding::ok(
                CHECK,
                format!("{source} is forwarded into the outbox; nothing tells whether a row was missed"),
            ),
            Health::Unverified(what) => Finding::info(
                CHECK,
                format!("{source} has its triggers, but this user cannot check {what}"),
                format!("run doctor as an administrator, or grant SELECT on {source} to check its rows"),
            ),
            Health::Broken(problem) => Finding::error(
                CHECK,
                format!("{source} is adopted, but {problem}"),
                format!(
                    "run `posthaste adopt --from {source}` again with the table's columns, or with --undo"
                ),
            ),
        });
    }
    if findings.is_empty() && session.dialect == Dialect::MySql && is_registry_hidden(session).await {
        let message = "rows were forwarded from an adopted table, which this user cannot check";
        findings.push(Finding::info(CHECK, message, format!("grant SELECT on {}", session.own(REGISTRY))));
    }
    Ok(findings)
}

/// MySQL does not tell a user without privileges whether the registry exists, but receipts do.
async fn is_registry_hidden(session: &mut Session) -> bool {
    let [registry, keys] = [REGISTRY, "key"].map(|suffix| session.own(suffix).qualified(Dialect::MySql));
    let receipts = format!("SELECT 1 FROM {keys} WHERE idempotency_key LIKE '{RECEIPT}%' LIMIT 1");
    session.query(&format!("SELECT 1 FROM {registry}")).await.is_err_and(|fault| fault.is_denied())
        && session.count(&receipts).await.is_ok_and(|found| found > 0)
}

pub(super) async fn health(session: &mut Session, adoption: &Adoption) -> Result<Health, Fault> {
    let (source, is_mysql) = (adoption.source(session), session.dialect == Dialect::MySql);
    let table = Table::describe(session, &source).await?;
    if table.is_none() && !(is_mysql && is_denied(session, &source).await) {
        return Ok(Health::Broken("the table does not exist".to_owned()));
    }
    let mut expected = vec![("forward", source.clone(), "new rows are not published")];
    if is_mysql && adoption.marks_rows {
        expected.push(("mark", source, "forwarded rows are not marked as sent"));
    }
    if !adoption.keeps_rows {
        expected.push(("prune", session.own("key"), "the table keeps growing"));
    }
    let mut health = Health::Working;
    for (suffix, table, effect) in expected {
        let name = adoption.object(suffix);
        let found = triggers(session, &table).await?.into_iter().find(|trigger| trigger.name == name);
        let state = match found {
            Some(trigger) if trigger.is_enabled => owner_health(session, &trigger.owner).await?,
            Some(_) => Health::Broken(format!("the trigger {name} is disabled, so {effect}")),
            None if is_mysql && is_hidden(session, &table.schema, &name).await => {
                Health::Unverified("their definer")
            }
            None => Health::Broken(format!("the trigger {name} is missing, so {effect}")),
        };
        match state {
            Health::Working => {}
            Health::Unverified(_) => health = state,
            Health::Broken(_) => return Ok(state),
        }
    }
    let Some(table) = table else { return Ok(Health::Unverified("its columns")) };
    let is_missing = |name: &&String| table.columns.iter().all(|column| column.name != **name);
    if let Some(name) = adoption.columns.iter().find(is_missing) {
        return Ok(Health::Broken(format!("its column {name:?} was renamed or dropped")));
    }
    if !has_routine(session, adoption).await? {
        return Ok(Health::Broken(format!(
            "{} is missing, so every INSERT fails",
            adoption.object("enqueue")
        )));
    }
    Ok(health)
}

/// Whether the routine of `enqueue.sql` exists.
pub(super) async fn has_routine(session: &mut Session, adoption: &Adoption) -> Result<bool, Fault> {
    let name = Name { table: adoption.object("enqueue"), ..session.own("") };
    if session.dialect == Dialect::Sqlite {
        return Ok(!triggers(session, &name).await?.is_empty());
    }
    // For a row that was sent, it returns at once.
    let call = format!("SELECT {{enqueue}}(1{})", ", NULL".repeat(12));
    match session.query(&fill(&call, &adoption.names(session)).concat()).await {
        Err(fault) if ["42883", "1305"].contains(&fault.code.as_str()) => Ok(false),
        Err(fault) if !fault.is_denied() && fault.code != "1290" => Err(fault),
        _ => Ok(true),
    }
}

async fn owner_health(session: &mut Session, owner: &str) -> Result<Health, Fault> {
    let (dialect, user) = (session.dialect, session.dialect.literal(owner));
    let (sql, problem) = match dialect {
        Dialect::Sqlite => return Ok(Health::Working),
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
        Ok(0) => {
            Ok(Health::Broken(format!("the trigger's definer {owner} {problem}, so every INSERT fails")))
        }
        Ok(_) => Ok(Health::Working),
        Err(fault) if fault.is_denied() => Ok(Health::Unverified("their definer")),
        Err(fault) => Err(fault),
    }
}

async fn is_denied(session: &mut Session, table: &Name) -> bool {
    let sql = format!("SELECT 1 FROM {} LIMIT 0", table.qualified(session.dialect));
    session.query(&sql).await.is_err_and(|fault| fault.is_denied())
}

/// Whether a MySQL trigger exists that the user may not see. A missing one gives another error.
async fn is_hidden(session: &mut Session, schema: &str, trigger: &str) -> bool {
    let name = Name { schema: schema.to_owned(), table: trigger.to_owned() }.qualified(Dialect::MySql);
    session.query(&format!("SHOW CREATE TRIGGER {name}")).await.is_err_and(|fault| fault.is_denied())
}
