//! `posthaste migrate`: create the tables, or bring them up to date.

use posthaste::{Addition, Admin, Migration};

use crate::database::{Every, SchemaArgs, Settings, Target};
use crate::failure::{Failure, note};
use crate::output::Output;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Print all migrations as plain SQL for another migration tool; needs no database
    #[arg(long, conflicts_with = "check")]
    print: bool,

    /// Change nothing; exit with 1 if migrations are pending
    #[arg(long)]
    check: bool,

    /// Also apply an optional schema addition; older versions keep working. Indexes are built online, except on SQLite
    #[arg(long, value_name = "NAME", value_parser = [Addition::IDEMPOTENCY_KEY_INDEX], conflicts_with_all = ["print", "inbox_only"])]
    add: Vec<String>,

    #[command(flatten)]
    schema: SchemaArgs,
}

const EXAMPLES: &str = "\
Running it again does nothing; running it from many places at once is safe. Where there is no \
SQLite file, it makes one; on PostgreSQL it makes the schema too if the user may. --partition, \
--payload and --lanes count when the outbox is made, and change nothing about one that is there; \
--wake-trigger adds the trigger to it. On MySQL a table of velmie/outbox is completed with the columns \
and indexes it lacks.

Examples:
  posthaste migrate --database-url sqlite:outbox.db
  posthaste migrate --database-url postgres://migrator@host/shop --table billing.outbox
  posthaste migrate --database-url mysql://migrator@host/shop --payload binary
  posthaste migrate --partition day --lanes 128
  posthaste migrate --add idempotency-key-index
  posthaste migrate --check || echo 'run posthaste migrate'
  posthaste migrate --print > migrations/0042_outbox.sql";

/// The migration that makes the outbox.
const OUTBOX: &str = "outbox";

pub(crate) async fn run(target: &Target, args: Args) -> Result<(), Failure> {
    let target = target.with(Settings { schema: args.schema, ..Settings::default() });
    if args.print {
        let mut migrations = target.migrations()?;
        target.settings.schema.choose(&mut migrations);
        print(&migrations)
    } else if args.check {
        check(&target, &args.add).await
    } else {
        migrate(&target, &args.add).await
    }
}

fn print(migrations: &[Migration]) -> Result<(), Failure> {
    let mut output = Output::new();
    for (index, migration) in migrations.iter().enumerate() {
        if index > 0 {
            output.line("")?;
        }
        output.line(format_args!("-- {}: {}", migration.version, migration.name))?;
        output.line(migration.sql.trim_end())?;
    }
    Ok(output.finish()?)
}

async fn check(target: &Target, additions: &[String]) -> Result<(), Failure> {
    let admin = target.open_any()?.admin;
    let mut pending = admin.pending_migrations().await?;
    target.settings.schema.choose(&mut pending);
    let mut lines = describe("pending", &pending);
    if !additions.is_empty() {
        let offered = admin.additions().await?;
        let missing =
            offered.iter().filter(|addition| !addition.applied && additions.contains(&addition.name));
        lines.extend(missing.map(|addition| format!("pending {}", addition.name)));
    }
    report(&lines)?;
    if lines.is_empty() { Ok(()) } else { Err(Failure::silent()) }
}

async fn migrate(target: &Target, additions: &[String]) -> Result<(), Failure> {
    let schema = &target.settings.schema;
    let database = target.open_or_create()?;
    if let Some(extras) = database.extras.as_ref().filter(|_| !schema.inbox_only) {
        say_what_is_adopted(&target.table, &extras.changes_to_adopt().await?);
    }
    let applied = match &database.extras {
        Some(extras) if schema.inbox_only => extras.migrate_inbox().await?,
        _ => database.admin.migrate().await?,
    };
    report(&[describe("applied", &applied), add(&*database.admin, additions).await?].concat())?;
    if !schema.inbox_only {
        database.print_warnings().await;
    }
    if applied.iter().any(|migration| migration.name == OUTBOX) {
        return Ok(());
    }
    if let (Some(extras), Some(wanted)) = (&database.extras, schema.partition) {
        check_partitions(extras.partitioned_by().await?, wanted)?;
    }
    if schema.lanes.is_some() || schema.payload.is_some() {
        note("the outbox was there before; --payload and --lanes count only when it is made");
    }
    Ok(())
}

/// Says what is changed about a table that somebody else made, before it is done.
fn say_what_is_adopted(table: &str, changes: &[String]) {
    if changes.is_empty() {
        return;
    }
    note(&format!(
        "the table {table} is there and is completed; producers go on meanwhile where the server can:"
    ));
    for change in changes {
        let how = match change {
            _ if change.ends_with("/* copies the whole table */") => "producers wait until it is done",
            _ if change.starts_with("ADD INDEX") => "reads the whole table",
            _ => "changes no row",
        };
        note(&format!("  {change} ({how})"));
    }
}

/// Says if the outbox that was there before is partitioned otherwise than asked.
fn check_partitions(there: Option<Every>, wanted: Every) -> Result<(), Failure> {
    match there {
        Some(there) if there != wanted => {
            Err(Failure::bad_input("the outbox was there before, and its partitions are of another length")
                .hint("`posthaste partitions --partition` chooses the length of further ones"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Applies additions and returns a line for each one that was missing.
async fn add(admin: &dyn Admin, additions: &[String]) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for name in additions {
        if admin.apply_addition(name).await? {
            lines.push(format!("added {name}"));
        }
    }
    Ok(lines)
}

fn describe(state: &str, migrations: &[Migration]) -> Vec<String> {
    migrations.iter().map(|migration| format!("{state} {}: {}", migration.version, migration.name)).collect()
}

fn report(lines: &[String]) -> Result<(), Failure> {
    let mut output = Output::new();
    for line in lines {
        output.line(line)?;
    }
    if lines.is_empty() {
        output.line("up to date")?;
    }
    Ok(output.finish()?)
}
