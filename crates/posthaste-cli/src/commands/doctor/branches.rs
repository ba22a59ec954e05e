//! Checks the branches of an outbox.

use posthaste::{DiagnoseOptions, ErrorKind, Finding, Severity};

use crate::config::Configuration;
use crate::database::Database;
use crate::outboxes::Outbox;

const CHECK: &str = "branches";

/// Checks those that the routes need and those that are in use. It finds nothing if the outbox itself cannot be read.
pub(super) async fn diagnose(outbox: &Outbox, database: &Database, config: &Configuration) -> Vec<Finding> {
    let Ok(in_use) = database.branches.list().await else { return Vec::new() };
    let mut names = config.routing.routes.branches(&outbox.name);
    names.extend(in_use);
    let mut findings = Vec::new();
    for name in &names {
        findings.push(match database.branches.check(name).await {
            Ok(()) => backlog(name, database, config).await,
            Err(error) if error.kind() == ErrorKind::NotMigrated => {
                let fix = format!("run `posthaste migrate --add-branch {name}`");
                Finding::error(
                    CHECK,
                    format!("the branch of {name} is missing, incomplete or hidden from this user"),
                    fix,
                )
            }
            Err(error) => Finding::error(CHECK, error.to_string(), grants(outbox, name, database).await),
        });
    }
    findings
}

async fn backlog(name: &str, database: &Database, config: &Configuration) -> Finding {
    let is_defined =
        !config.has_destination() || config.routing.destinations.iter().any(|it| it.name == name);
    let stats = async { database.branches.open(name)?.admin.stats(Some(1)).await }.await.unwrap_or_default();
    let has_pending = stats.ready.count + stats.waiting.count > 0;
    let fix = format!(
        "start a relay that defines it (with `branch = true` if no route names it), or run `posthaste cancel --destination {name}`"
    );
    if has_pending && !is_defined {
        Finding::error(
            CHECK,
            format!("messages wait in the branch of {name}, which is not a destination"),
            fix,
        )
    } else if has_pending && stats.lanes_leased == 0 {
        Finding::warning(CHECK, format!("messages wait in the branch of {name}, which no relay serves"), fix)
    } else {
        Finding::ok(CHECK, format!("the branch of {name} is ready"))
    }
}

/// The statements that give a relay what it lacks on a branch, as far as the store's own checks know them.
async fn grants(outbox: &Outbox, name: &str, database: &Database) -> String {
    let table = database.branches.open(name).map(|branch| branch.table).unwrap_or_default();
    let mut fixes = Vec::new();
    let mut target = outbox.target.clone();
    target.table.clone_from(&table);
    if let Ok(branch) = target.open_unchecked() {
        let findings = branch.diagnostics.diagnose(&DiagnoseOptions::default()).await.into_iter();
        fixes.extend(findings.filter(|it| it.severity == Severity::Error).filter_map(|it| it.fix));
    }
    if fixes.is_empty() { format!("give this user the relay's grants on {table}") } else { fixes.join("; ") }
}
