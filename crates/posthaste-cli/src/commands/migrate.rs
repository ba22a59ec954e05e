//! `posthaste migrate`: create or upgrade the tables.

use posthaste::{Addition, Admin, Migration};

use super::CommandFuture;
use crate::database::{Database, DatabaseUrl, Extras, Layout, SchemaArgs, Settings, Target};
use crate::failure::{Failure, diagnostic, note, warn};
use crate::output::{print_line, print_script};

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Print repeatable SQL for another migration tool, without connecting. The URL selects the dialect [default: SQLite]
    #[arg(long, conflicts_with = "check")]
    print: bool,

    /// With --print, omit TABLE_enqueue; on MySQL it needs a tool that supports DELIMITER
    #[arg(long, requires = "print", conflicts_with = "add")]
    #[expect(clippy::doc_markdown, reason = "it is help text")]
    no_enqueue_function: bool,

    /// Change nothing; exit with 1 if migrations are pending
    #[arg(long)]
    check: bool,

    /// Also apply an optional schema addition; older versions keep working. Indexes are built online, except on SQLite;
    /// `sequence` blocks producers
    #[arg(long, value_name = "NAME", value_parser = ADDITIONS, conflicts_with = "inbox_only")]
    add: Vec<String>,

    #[command(flatten)]
    schema: SchemaArgs,
}

const EXAMPLES: &str = "\
Safe to repeat and to run concurrently. Creates a missing SQLite file or PostgreSQL schema. --partition, \
--payload and --lanes apply only when the outbox is created. On MySQL, --payload binary is recommended, and \
an existing velmie/outbox table is adopted by adding columns and indexes.

New MySQL outboxes are ordered by a sequence. Older and adopted ones are ordered by time and id until \
--add sequence converts them, which locks and copies the table.

On PostgreSQL and MySQL it also installs or repairs TABLE_enqueue for SQL producers, and warns if it cannot. With \
--add enqueue-function that is an error instead, and --print prints only this routine. Likewise \
it adds relay-health, the column in which relays report outages.

Examples:
  posthaste migrate --database-url sqlite:outbox.db
  posthaste migrate --database-url postgres://migrator@host/shop --table billing.outbox
  posthaste migrate --database-url mysql://migrator@host/shop --payload binary
  posthaste migrate --partition day --lanes 128
  posthaste migrate --add idempotency-key-index
  posthaste migrate --check || echo 'run posthaste migrate'
  posthaste migrate --print > migrations/0042_outbox.sql";

const ADDITIONS: [&str; 5] = [
    Addition::AGGREGATE_INDEX,
    Addition::IDEMPOTENCY_KEY_INDEX,
    Addition::ENQUEUE_FUNCTION,
    Addition::SEQUENCE,
    Addition::RELAY_HEALTH,
];

/// The additions that `migrate` applies without being asked, and that `--print` can print.
const AUTOMATIC: [&str; 2] = [Addition::RELAY_HEALTH, Addition::ENQUEUE_FUNCTION];

const JSON_LAYOUT_NOTE: &str = "MySQL's JSON layout rewrites payloads: it reorders keys and rounds numbers, so \
    12345678901234567.89 is published as 1.2345678901234568e16. To keep the bytes, create the outbox with \
    --payload binary (recommended)";

const CHOOSE_DIALECT: &str = "for another database, set --database-url to a postgres:// or mysql:// URL";

/// The name of the migration that creates the outbox.
const OUTBOX_MIGRATION: &str = "outbox";

pub(crate) fn run(target: &Target, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        let target = target.with(Settings { schema: args.schema, ..Settings::default() });
        let url = target.url.as_deref().map(DatabaseUrl::parse).transpose()?;
        if matches!(url, Some(DatabaseUrl::Sqlite(_)))
            && args.add.iter().any(|name| name == Addition::ENQUEUE_FUNCTION)
        {
            return Err(Failure::bad_input("SQLite has no stored functions")
                .hint("use the INSERT in docs/sql-contract.md"));
        }
        if matches!(url, Some(DatabaseUrl::Sqlite(_) | DatabaseUrl::Postgres(_)))
            && args.add.iter().any(|name| name == Addition::SEQUENCE)
        {
            return Err(Failure::bad_input("--add sequence is for MySQL and MariaDB")
                .hint("remove it; PostgreSQL and SQLite outboxes always have a sequence"));
        }
        if args.print {
            print(&target, url.as_ref(), &args.add, !args.no_enqueue_function)
        } else if args.check {
            check(&target, &args.add).await
        } else {
            migrate(&target, &args.add).await
        }
    })
}

fn print(
    target: &Target,
    url: Option<&DatabaseUrl>,
    additions: &[String],
    with_function: bool,
) -> Result<(), Failure> {
    if let Some(index) = additions.iter().find(|name| !AUTOMATIC.contains(&name.as_str())) {
        return Err(Failure::bad_input(format!("--print cannot be used with --add {index}"))
            .hint("run it without --print to change the table"));
    }
    let is_sqlite = matches!(url, None | Some(DatabaseUrl::Sqlite(_)));
    if is_sqlite && !additions.is_empty() {
        return Err(Failure::bad_input("--print with --add is not available for SQLite").hint(CHOOSE_DIALECT));
    }
    let extras = if is_sqlite { None } else { target.open_unchecked()?.extras };
    let schema = &target.settings.schema;
    let mut scripts = Vec::new();
    match extras {
        None => {
            scripts.push(format!("-- The outbox for SQLite.\n\n{}", target.sqlite_script()?));
            if url.is_none() {
                diagnostic(
                    "note",
                    &format!("no database is configured, so this is the SQL for SQLite; {CHOOSE_DIALECT}"),
                );
            }
        }
        Some(extras) if !additions.is_empty() => {
            scripts.extend(additions.iter().map(|name| match name.as_str() {
                Addition::RELAY_HEALTH => extras.relay_health_script(),
                _ => extras.enqueue_function_script(),
            }));
        }
        Some(extras) => {
            let mut migrations = target.migrations()?;
            schema.retain_selected(&mut migrations);
            for migration in &migrations {
                let sql = match &extras {
                    Extras::Postgres(store) => store.repeatable_sql(migration),
                    Extras::MySql(_) => migration.sql.clone(),
                };
                scripts.push(format!("-- {}: {}\n{}\n", migration.version, migration.name, sql.trim_end()));
            }
            if !schema.inbox_only {
                scripts.push(format!("-- {}\n{}", Addition::RELAY_HEALTH, extras.relay_health_script()));
            }
            if with_function && !schema.inbox_only {
                scripts.push(extras.enqueue_function_script());
            }
            if matches!(url, Some(DatabaseUrl::MySql(_))) && !schema.inbox_only {
                if with_function {
                    diagnostic(
                        "note",
                        "if your migration tool does not support DELIMITER, add --no-enqueue-function",
                    );
                }
                if schema.payload != Some(Layout::Binary) {
                    diagnostic("note", JSON_LAYOUT_NOTE);
                }
            }
        }
    }
    Ok(print_script(&scripts.join("\n"))?)
}

async fn check(target: &Target, additions: &[String]) -> Result<(), Failure> {
    let admin = target.open_unchecked()?.admin;
    let mut pending = admin.pending_migrations().await?;
    target.settings.schema.retain_selected(&mut pending);
    let mut lines = describe("pending", &pending);
    lines.extend(missing_additions(&*admin, additions).await?.iter().map(|name| format!("pending {name}")));
    report(&lines)?;
    if lines.is_empty() { Ok(()) } else { Err(Failure::silent()) }
}

async fn migrate(target: &Target, additions: &[String]) -> Result<(), Failure> {
    let schema = &target.settings.schema;
    let database = target.open_or_create()?;
    if let Some(Extras::MySql(store)) = database.extras.as_ref().filter(|_| !schema.inbox_only) {
        print_adoption_changes(&target.table, &store.changes_to_adopt().await?);
    }
    let automatic = if schema.inbox_only { Vec::new() } else { AUTOMATIC.map(str::to_owned).to_vec() };
    // Migrating also applies these, after which `add` could not detect that they were missing.
    let missing = missing_additions(&*database.admin, &automatic).await?;
    let applied = match &database.extras {
        Some(extras) if schema.inbox_only => extras.migrate_inbox().await?,
        _ => database.admin.migrate().await?,
    };
    report(&[describe("applied", &applied), add(&*database.admin, additions, &missing).await?].concat())?;
    if !schema.inbox_only {
        database.print_warnings().await;
        report_additions(&database, &missing, applied.is_empty()).await;
    }
    if applied.iter().any(|migration| migration.name == OUTBOX_MIGRATION) {
        return Ok(());
    }
    if let (Some(extras), Some(wanted)) = (&database.extras, schema.partition)
        && extras.partitioned_by().await?.is_some_and(|existing| existing != wanted)
    {
        return Err(Failure::bad_input("the outbox already exists with a different partition period")
            .hint("`posthaste partitions --partition` sets the period of new partitions"));
    }
    if schema.lanes.is_some() || schema.payload.is_some() {
        note("the outbox already exists; --payload and --lanes apply only when it is created");
    }
    Ok(())
}

/// Reports on the automatic additions that were missing, and on a layout that changes payloads. Neither fails the
/// migration.
async fn report_additions(database: &Database, missing: &[String], was_current: bool) {
    for name in missing {
        let (installed, impact) = if name == Addition::RELAY_HEALTH {
            ("relay-health is now installed", "relays work without it; run `posthaste migrate` again later")
        } else {
            (
                "the enqueue routine was missing or broken, and is now installed; check that producers may execute it, and reapply SECURITY DEFINER or SET if you had added them",
                "only SQL producers use this routine",
            )
        };
        // If the migration could not apply the addition, this returns the reason.
        match database.admin.apply_addition(name).await {
            Ok(_) if was_current => diagnostic("note", installed),
            Ok(_) => {}
            Err(error) => warn(&format!("{error}. The tables are ready; {impact}")),
        }
    }
    if let Some(Extras::MySql(store)) = &database.extras
        && store.rewrites_payloads().await.unwrap_or_default()
    {
        diagnostic("note", JSON_LAYOUT_NOTE);
    }
}

async fn missing_additions(admin: &dyn Admin, wanted: &[String]) -> Result<Vec<String>, Failure> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let offered = admin.additions().await?.into_iter();
    let missing = offered.filter(|addition| !addition.applied && wanted.contains(&addition.name));
    Ok(missing.map(|addition| addition.name).collect())
}

/// Prints the changes that adopting an existing table will make.
fn print_adoption_changes(table: &str, changes: &[String]) {
    if changes.is_empty() {
        return;
    }
    note(&format!("adopting the existing table {table}, online where the server supports it:"));
    for change in changes {
        let impact = match change {
            _ if change.ends_with("/* copies the whole table */") => "producers wait until it is done",
            _ if change.starts_with("ADD INDEX") => "reads the whole table",
            _ => "changes no row",
        };
        note(&format!("  {change} ({impact})"));
    }
}

/// Applies additions and returns a line for each one that was missing.
async fn add(admin: &dyn Admin, additions: &[String], missing: &[String]) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for name in additions {
        if name == Addition::SEQUENCE && admin.additions().await?.contains(&Addition::new(name, false)) {
            note("adding a sequence locks and copies the table; producers and relays wait until it is done");
        }
        if admin.apply_addition(name).await? || missing.contains(name) {
            lines.push(format!("added {name}"));
        }
    }
    Ok(lines)
}

fn describe(state: &str, migrations: &[Migration]) -> Vec<String> {
    migrations.iter().map(|migration| format!("{state} {}: {}", migration.version, migration.name)).collect()
}

fn report(lines: &[String]) -> std::io::Result<()> {
    print_line(if lines.is_empty() { "up to date".to_owned() } else { lines.join("\n") })
}
