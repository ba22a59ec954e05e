//! Runs a store's checks on the branches of its outbox.

use super::tables::Tables;
use crate::branching::Branch;
use crate::diagnostics::{DiagnoseOptions, Finding, Severity};
use crate::error::Error;

/// The checks that are about the server or the producers, and whose text can differ between two tables.
const NOT_ABOUT_A_BRANCH: [&str; 3] = ["transactions", "enqueue_function", "search_path"];

/// Adds the problems of each branch to the findings about the outbox's own table. A check passes only if every table passes it.
pub(crate) async fn diagnose_branches(
    tables: &Tables,
    options: &DiagnoseOptions,
    findings: &mut Vec<Finding>,
) -> Result<(), Error> {
    for mut table in tables.all().await? {
        // The checks report why it cannot be read.
        _ = table.inspect().await;
        let Some(branch) = table.branch() else { continue };
        let mut problems = branch_problems(branch, options).await;
        problems.retain(|problem| !findings.contains(problem));
        for name in table.missing_indexes(tables.outbox()).await.unwrap_or_default() {
            let message = format!("it lacks {name}, which the outbox has");
            problems.push(Finding::warning(
                "indexes",
                message,
                format!("run `posthaste migrate --add {name}`"),
            ));
        }

        for mut problem in problems {
            if !table.is_in_use() {
                problem.severity = problem.severity.min(Severity::Warning);
            }
            problem.message =
                format!("the branch of {} ({}): {}", branch.destination, branch.table, problem.message);
            findings.retain(|passed| passed.check != problem.check || passed.severity != Severity::Ok);
            findings.push(problem);
        }
    }
    Ok(())
}

/// The warnings and errors of a branch.
pub async fn branch_problems(branch: &Branch, options: &DiagnoseOptions) -> Vec<Finding> {
    let Some(store) = &branch.diagnostics else { return Vec::new() };
    let mut problems = store.diagnose(&DiagnoseOptions { is_further_table: true, ..options.clone() }).await;
    problems.retain(|it| it.severity >= Severity::Warning && !NOT_ABOUT_A_BRANCH.contains(&it.check));

    let print = format!("`posthaste migrate --print --add-branch {}`", branch.destination);
    for fix in problems.iter_mut().filter_map(|problem| problem.fix.as_mut()) {
        *fix = fix.replace("`posthaste migrate --print`", &print);
    }
    problems
}
