//! The part of `migrate` that creates and removes branches.

use std::collections::BTreeSet;

use posthaste::ErrorKind;
use posthaste::internal::schema::OUTBOX;
use posthaste::ops::shell_quote;

use crate::config::{Configuration, check_destination_name, parse_routes};
use crate::database::{Database, Target};
use crate::failure::{Failure, diagnostic};

pub(super) const FIRST_BRANCHES: &str = "if relays with --to are running, first restart them with --to-name NAME, where NAME is \
    their destination's name in the new routes; otherwise a mistake in the new configuration can stop delivery, even \
    after a rollback (see docs/fan-out.md)";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Fan-out (see docs/fan-out.md)")]
pub(super) struct BranchArgs {
    /// Create the table (branch) for this destination's copies.
    ///
    /// The branches that the routes in --config need are created without this option.
    #[arg(long, value_name = "DESTINATION", value_delimiter = ',', value_parser = name, conflicts_with = "inbox_only")]
    add_branch: Vec<String>,

    /// Create the branches that these routes need, and ignore the routes in the configuration file. Give the same value
    /// as for `posthaste relay --route`
    #[arg(long = "route", value_name = "ROUTE", env = "POSTHASTE_ROUTE", value_delimiter = ',')]
    branch_routes: Vec<String>,

    /// Take the empty branch of this destination out of use. Stop the relays first
    #[arg(long, value_name = "DESTINATION", value_delimiter = ',', value_parser = name)]
    #[arg(conflicts_with_all = ["print", "check", "dry_run", "inbox_only", "add_branch"])]
    remove_branch: Vec<String>,
}

fn name(text: &str) -> Result<String, String> {
    check_destination_name(text.trim()).map(|()| text.trim().to_owned())
}

/// The branches to create and to remove in one outbox.
pub(super) struct Wanted {
    pub(super) names: BTreeSet<String>,
    removed: Vec<String>,
}

impl BranchArgs {
    pub(super) fn wanted(&self, outbox: &str, config: &Configuration) -> Result<Wanted, Failure> {
        let routes = parse_routes(&self.branch_routes)?;
        let mut names =
            if routes.is_empty() { config.routing.routes.branches(outbox) } else { BTreeSet::new() };
        for to in routes.iter().filter(|route| route.is_list()).flat_map(|route| &route.to) {
            names.insert(name(&to.replace("{outbox}", outbox)).map_err(Failure::bad_input)?);
        }
        names.extend(self.add_branch.iter().cloned());
        if let Some(name) = self.remove_branch.iter().find(|name| names.contains(*name)) {
            return Err(Failure::bad_input(format!("the routes still need the branch of {name}"))
                .hint("remove the destination from every list, and unset its `branch`"));
        }
        Ok(Wanted { names, removed: self.remove_branch.clone() })
    }
}

impl Wanted {
    /// The wanted branches and those that the outbox has.
    async fn all(&self, database: &Database) -> Result<BTreeSet<String>, Failure> {
        let tables = match database.tables().readable().await {
            // The migration of the outbox itself reports these.
            Err(error) if error.kind() != ErrorKind::Unavailable => Vec::new(),
            result => result?,
        };
        let existing = tables.iter().filter_map(|table| table.destination().map(str::to_owned));
        Ok(self.names.iter().cloned().chain(existing).collect())
    }

    /// Says what running relays need, if the wanted branches are the outbox's first.
    pub(super) async fn note_first_branches(&self, database: &Database) {
        if !self.names.is_empty() && database.tables().all().await.is_ok_and(|tables| tables.len() == 1) {
            diagnostic("note", FIRST_BRANCHES);
        }
    }

    /// A line for each addition that a branch would get because the outbox has it.
    pub(super) async fn inherited(&self, target: &Target) -> Result<Vec<String>, Failure> {
        let Ok(database) = target.open_unchecked() else { return Ok(Vec::new()) };
        let mut lines = Vec::new();
        for name in self.all(&database).await? {
            let indexes = missing_indexes(&database, &name).await;
            lines.extend(indexes.iter().map(|index| format!("would add {index} to the branch of {name}")));
        }
        Ok(lines)
    }

    /// A line for each branch that has pending migrations.
    pub(super) async fn pending(&self, target: &Target, verb: &str) -> Result<Vec<String>, Failure> {
        let line = |name: &String| format!("{verb} the branch of {name}");
        // An SQLite file that does not exist cannot be opened.
        let Ok(database) = target.open_unchecked() else { return Ok(self.names.iter().map(line).collect()) };
        let mut lines = Vec::new();
        for name in self.all(&database).await? {
            let pending = database.branches.open(&name)?.admin.pending_migrations().await?;
            lines.extend((!pending.is_empty()).then(|| line(&name)));
        }
        Ok(lines)
    }

    /// Removes and migrates the branches, and returns a line for each change.
    pub(super) async fn apply(&self, database: &Database) -> Result<Vec<String>, Failure> {
        let branches = &database.branches;
        let mut lines = Vec::new();
        for name in &self.removed {
            if branches.remove(name).await? {
                lines.push(format!("removed the branch of {name}"));
                if is_dropped(database, name).await {
                    continue;
                }
                let table = shell_quote(&branches.open(name)?.table);
                let command = format!("posthaste migrate --print --uninstall --table {table}");
                diagnostic(
                    "note",
                    &format!(
                        "its tables keep the published messages until they expire; `{command}` prints the SQL that drops them"
                    ),
                );
            } else {
                diagnostic("warning", &format!("the destination {name} has no branch in use"));
            }
        }
        self.note_first_branches(database).await;

        let mut printed = BTreeSet::new();
        for name in self.all(database).await? {
            // Someone who removes one dropped branch does not want the others back.
            if !self.removed.is_empty() && !self.names.contains(&name) && is_dropped(database, &name).await {
                let fix = format!("run `posthaste migrate --remove-branch {name}`");
                diagnostic(
                    "warning",
                    &format!("the branch of {name} is still in use, but has no table; {fix}"),
                );
                continue;
            }

            let failed = |error| Failure::from(error).at(format_args!("the branch of {name}"));
            let indexes = missing_indexes(database, &name).await;
            let mut notes = Vec::new();
            let applied = branches.create_with_notes(&name, &mut notes).await;
            for note in notes.into_iter().filter(|note| printed.insert(note.clone())) {
                diagnostic("note", &note);
            }
            let applied = applied.map_err(failed)?;
            let branch = branches.open(&name)?;
            if let Some(first) = applied.first() {
                let verb = if first.version == OUTBOX { "created" } else { "upgraded" };
                lines.push(format!("{verb} the branch of {name} in {}", branch.table));
            }
            lines.extend(indexes.iter().map(|index| format!("added {index} to the branch of {name}")));
        }
        Ok(lines)
    }
}

/// Whether the table of a branch is known to be missing.
async fn is_dropped(database: &Database, destination: &str) -> bool {
    let Ok(branch) = database.branches.open(destination) else { return false };
    branch.admin.pending_migrations().await.is_ok_and(|pending| pending.iter().any(|it| it.version == OUTBOX))
}

/// The indexes that the outbox has and a branch lacks. Errors are ignored, because migrating the branch reports them.
async fn missing_indexes(database: &Database, destination: &str) -> Vec<String> {
    database.branches.missing_indexes(destination).await.unwrap_or_default()
}

/// Refuses to create an outbox beside the branches of an earlier one, whose messages its relays would publish.
pub(super) async fn check_leftovers(database: &Database) -> Result<(), Failure> {
    let pending = database.admin.pending_migrations().await.unwrap_or_default();
    // An outbox that has lost only its migration history still has its destinations.
    if pending.iter().all(|migration| migration.version != OUTBOX) || database.store.paused().await.is_ok() {
        return Ok(());
    }
    let tables = database.tables().readable().await.unwrap_or_default();
    let Some(branch) = tables.iter().filter(|table| table.is_in_use()).find_map(|table| table.branch())
    else {
        return Ok(());
    };
    let table = shell_quote(&branch.table);
    Err(Failure::failed(format!("{} is left from an earlier outbox of this name, and has pending or dead messages", branch.table)).hint(format!(
        "deliver them with `posthaste relay --drain --table {table} --to URL`, or drop them with the SQL from \
         `posthaste migrate --print --uninstall --table {table}`"
    )))
}
