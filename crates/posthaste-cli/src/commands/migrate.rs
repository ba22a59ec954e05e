//! `posthaste migrate`: create or upgrade the tables.

mod branches;
mod configured;
mod grants;
mod plan;
mod script;

use posthaste::fan_out::is_branch_table;
use posthaste::internal::grants::Role;
use posthaste::{Addition, Admin, ErrorKind};

use self::branches::{BranchArgs, Wanted};
use self::configured::Configured;
use self::grants::Grants;
use self::plan::{AUTOMATIC, SEQUENCE_IMPACT, describe, missing_additions};
use super::CommandFuture;
use crate::config::{Configuration, Sources};
use crate::database::{Database, DatabaseUrl, Extras, Layout, SchemaArgs, Settings, Target};
use crate::failure::{Failure, diagnostic, note, outbox_prefix, sanitize, warn};
use crate::outboxes::batch::{self, Missing};
use crate::outboxes::{Outbox, Outboxes};
use crate::output::{print_line, print_script};

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct Args {
    /// Print the SQL for another migration tool, and change nothing.
    ///
    /// The SQL is safe to run more than once. The database URL selects the dialect, which is SQLite if there is no URL.
    /// The command connects only with --grant.
    #[arg(long, conflicts_with = "check")]
    print: bool,

    /// With --print, omit the routine TABLE_enqueue. On MySQL, creating it needs a tool that supports DELIMITER
    #[arg(long, requires = "print", conflicts_with = "add")]
    #[expect(clippy::doc_markdown, reason = "it is help text")]
    no_enqueue_function: bool,

    /// With --print, write SQL for tools that split a script into statements themselves.
    ///
    /// Empty lines separate the statements. Where the database allows it, no statement contains comments, semicolons or
    /// placeholder characters. With a mariadb:// URL, the script also avoids DELIMITER.
    #[arg(long, requires = "print")]
    portable: bool,

    /// With --print, print the SQL that drops the outbox, its branches and all their messages. An adopted velmie/outbox
    /// table keeps its rows, and loses only Posthaste's additions
    #[arg(long, requires = "print", conflicts_with_all = ["add", "no_enqueue_function", "inbox_only"])]
    uninstall: bool,

    /// With --print, print the GRANT statements that the database user NAME needs for a role, such as relay or viewer.
    ///
    /// The roles are migrator, producer, relay, consumer, viewer, operator, cleaner and partitioner. The option may be
    /// repeated. The command connects to find the tables of the selected outboxes and their branches.
    #[arg(long, value_name = "ROLE=NAME", value_parser = grants::parse, requires = "print")]
    #[arg(conflicts_with_all = ["add", "uninstall", "check", "dry_run", "remove_branch"])]
    grant: Vec<(Role, String)>,

    /// Change nothing; exit with 1 if migrations are pending
    #[arg(long)]
    check: bool,

    /// Change nothing; list what would be changed
    #[arg(long, conflicts_with_all = ["print", "check"])]
    dry_run: bool,

    /// Also add an optional index, column or routine.
    ///
    /// Indexes are built without blocking producers, except on SQLite. Adding `sequence` blocks producers. Older
    /// versions of Posthaste keep working with these additions.
    #[arg(long, value_name = "NAME", value_parser = ADDITIONS, value_delimiter = ',', conflicts_with = "inbox_only")]
    add: Vec<String>,

    #[command(flatten)]
    schema: SchemaArgs,

    #[command(flatten)]
    branches: BranchArgs,

    #[arg(skip)]
    configured: Configured,
}

const EXAMPLES: &str = "\
The command is safe to repeat and to run concurrently. It creates a missing SQLite file or PostgreSQL schema. \
--partition, --payload and --lanes apply only when the outbox is created.

The table [migrate] of the --config file can set add, payload, partition, lanes and wake_trigger. With --print, \
the script then also creates the indexes in add.

Two additions are installed without --add:
  relay-health      the column in which relays report outages
  enqueue-function  the routine TABLE_enqueue for SQL producers (not on SQLite)
If one of them cannot be installed, the command only warns. Name it with --add to make that an error. With \
--print, naming it prints only its SQL.

MySQL and MariaDB:
  Use --payload binary for a new outbox, so that payloads keep their bytes.

  If the table belongs to the Go library velmie/outbox, the command adopts it by adding columns and indexes. \
--dry-run lists these changes.

  A new outbox orders its messages by a sequence number. An adopted or older table without that column orders them \
by time and id. --add sequence adds the column, which locks and copies the table.

Many outboxes:
  The command migrates or checks each outbox. A failure in one does not stop the others. With a pattern such as \
'tenant_*.outbox', it creates the table in each matching schema that lacks it. To use --print without --grant, \
select one outbox with --outbox NAME.

Examples:
  posthaste migrate --database-url sqlite:outbox.db
  posthaste migrate --database-url mysql://migrator@host/shop --payload binary
  posthaste migrate --dry-run
  posthaste migrate --database-url postgres://migrator@host/shop --table billing.outbox
  posthaste migrate --outboxes 'tenant_*.outbox'
  posthaste migrate --add-branch rabbit,audit
  posthaste migrate --partition day --lanes 128
  posthaste migrate --add idempotency-key-index
  posthaste migrate --check || echo 'run posthaste migrate'
  posthaste migrate --print --grant relay=shop_relay --grant viewer=support
  posthaste migrate --print > migrations/0042_outbox.sql
  posthaste migrate --print --portable --uninstall --table billing.events";

const ADDITIONS: [&str; 6] = [
    Addition::AGGREGATE_INDEX,
    Addition::IDEMPOTENCY_KEY_INDEX,
    Addition::TIME_INDEX,
    Addition::ENQUEUE_FUNCTION,
    Addition::SEQUENCE,
    Addition::RELAY_HEALTH,
];

const JSON_LAYOUT_NOTE: &str = "MySQL's JSON layout rewrites payloads: it reorders keys and rounds numbers, so \
    12345678901234567.89 is published as 1.2345678901234568e16. To keep the bytes, create the outbox with \
    --payload binary (recommended)";

const CHOOSE_DIALECT: &str = "for another database, set --database-url to a postgres:// or mysql:// URL";

const PORTABLE_HEADER: &str = "Generated by posthaste migrate --print --portable.\n\
    -- Empty lines separate the statements. Run them in order on one connection. They can be run again.";

impl Args {
    /// Whether the command prints the schema, which it does for one outbox.
    pub(crate) fn prints(&self) -> bool {
        self.print && self.grant.is_empty()
    }

    /// Separates the file's settings from the options.
    pub(crate) fn resolve(&mut self, sources: &Sources) {
        self.configured = Configured::take(&mut self.add, &mut self.schema, sources);
    }

    fn additions(&self) -> Vec<String> {
        [&self.add[..], &self.configured.additions].concat()
    }

    fn settings(&self) -> Settings {
        Settings { schema: self.schema.clone(), ..Settings::default() }
    }
}

/// Migrates or checks every outbox, including the outboxes that do not exist yet in a matching schema.
pub(crate) fn run<'a>(
    outboxes: &'a Outboxes,
    args: &'a Args,
    config: &'a Configuration,
) -> CommandFuture<'a> {
    Box::pin(async move {
        let outboxes = outboxes.with(args.settings());
        if !args.grant.is_empty() {
            let grants = Grants {
                grantees: &args.grant,
                branches: &args.branches,
                includes_enqueue: !args.no_enqueue_function,
                is_portable: args.portable,
            };
            return grants.print(&outboxes, config).await;
        }
        let work = async |Outbox { name, target }: &Outbox| {
            let branches =
                if args.schema.inbox_only { None } else { Some(args.branches.wanted(name, config)?) };
            run_one(target, args, branches.as_ref()).await
        };
        let batch = batch::run(&outboxes, config, Missing::Include, work).await?;
        batch.print_failures("error", config);
        batch.check()?;
        let is_pending = args.check && batch.outcomes.iter().any(|outcome| outcome.result.is_err());
        if is_pending { Err(Failure::silent()) } else { Ok(()) }
    })
}

/// Prints, checks, previews or applies the migration of one outbox. `branches` is `None` with `--inbox-only`.
async fn run_one(target: &Target, args: &Args, branches: Option<&Wanted>) -> Result<(), Failure> {
    let url = target.url.as_deref().map(DatabaseUrl::parse).transpose()?;
    let target = &args.configured.apply(target, url.as_ref());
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
        let destinations: Vec<_> =
            branches.into_iter().flat_map(|branches| &branches.names).cloned().collect();
        print(target, url.as_ref(), args, &destinations)?;
        // One script drops all tables, so that a refusal covers them all.
        if args.uninstall {
            return Ok(());
        }
        // Without a connection, any branch may be the first.
        if !destinations.is_empty() && args.add.is_empty() {
            diagnostic("note", branches::FIRST_BRANCHES);
        }
        for name in &destinations {
            // Tools split a portable script at empty lines.
            print_line("")?;
            print(&target.branch(name)?, url.as_ref(), args, &[])?;
        }
        Ok(())
    } else if args.check {
        check(target, &args.additions(), branches).await
    } else if args.dry_run {
        dry_run(target, args, branches).await
    } else {
        migrate(target, args, branches).await
    }
}

fn print(
    target: &Target,
    url: Option<&DatabaseUrl>,
    args: &Args,
    destinations: &[String],
) -> Result<(), Failure> {
    let additions = &args.add;
    if let Some(index) = additions.iter().find(|name| !AUTOMATIC.contains(&name.as_str())) {
        return Err(Failure::bad_input(format!("--print cannot be used with --add {index}"))
            .hint("run it without --print to change the table"));
    }
    let is_sqlite = matches!(url, None | Some(DatabaseUrl::Sqlite(_)));
    if is_sqlite && !additions.is_empty() {
        return Err(Failure::bad_input("--print with --add is not available for SQLite").hint(CHOOSE_DIALECT));
    }
    let extras = if is_sqlite { None } else { target.open_unchecked()?.extras };
    let mut sql = match &extras {
        None if args.uninstall => target.sqlite_uninstall_script(destinations)?,
        None => format!("-- The outbox for SQLite.\n\n{}", target.sqlite_script()?),
        Some(Extras::Postgres(store)) if args.uninstall => store.uninstall_sql_for(destinations),
        Some(Extras::MySql(store)) if args.uninstall => store.uninstall_sql_for(destinations),
        Some(extras) if additions.is_empty() => install_script(target, extras, args)?,
        Some(extras) => {
            let scripts = additions.iter().map(|name| match name.as_str() {
                Addition::RELAY_HEALTH => extras.relay_health_script(),
                _ => extras.enqueue_function_script(),
            });
            scripts.collect::<Vec<_>>().join("\n")
        }
    };
    if !args.uninstall {
        sql += &index_scripts(target, extras.as_ref(), &args.configured.additions)?;
    }
    if url.is_none() {
        diagnostic(
            "note",
            &format!("no database is configured, so this is the SQL for SQLite; {CHOOSE_DIALECT}"),
        );
    }
    if !args.portable {
        return Ok(print_script(&script::without_semicolons_in_comments(&sql))?);
    }
    let is_mariadb = matches!(url, Some(DatabaseUrl::MySql(url)) if is_for_mariadb(url));
    let purpose = match extras {
        _ if !args.uninstall => "Installs Posthaste",
        Some(Extras::MySql(_)) => {
            "Drops the Posthaste outbox and all its messages. An adopted velmie table keeps its rows, and loses only\n\
             -- the additions"
        }
        _ => "Drops the Posthaste outbox and all its messages",
    };
    Ok(print_script(&format!("-- {purpose}. {PORTABLE_HEADER}\n{}", script::portable(&sql, is_mariadb)))?)
}

/// The scripts of the additions that are indexes. A new outbox has the other additions anyway.
fn index_scripts(target: &Target, extras: Option<&Extras>, additions: &[String]) -> Result<String, Failure> {
    let mut scripts = Vec::new();
    for name in additions {
        let sql = match extras {
            None => target.sqlite_index_script(name)?,
            Some(Extras::Postgres(store)) => store.posthaste_index_sql(name),
            Some(Extras::MySql(store)) => store.posthaste_index_sql(name),
        };
        scripts.extend(sql.map(|sql| format!("\n-- {name}\n{sql}")));
    }
    Ok(scripts.concat())
}

fn is_for_mariadb(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| scheme.to_ascii_lowercase().contains("mariadb"))
}

/// The migrations and the automatic additions.
fn install_script(target: &Target, extras: &Extras, args: &Args) -> Result<String, Failure> {
    let schema = &target.settings.schema;
    let mut migrations = target.migrations()?;
    schema.retain_selected(&mut migrations);
    let mut scripts = Vec::new();
    for migration in &migrations {
        let sql = match extras {
            Extras::Postgres(store) => store.repeatable_sql(migration),
            Extras::MySql(_) => migration.sql.clone(),
        };
        scripts.push(format!("-- {}: {}\n{}\n", migration.version, migration.name, sql.trim_end()));
    }
    if schema.inbox_only {
        return Ok(scripts.join("\n"));
    }
    scripts.push(format!("-- {}\n{}", Addition::RELAY_HEALTH, extras.relay_health_script()));
    // On MySQL, the uninstall script could not drop the procedure of a branch without knowing its name.
    let is_mysql_branch =
        matches!(extras, Extras::MySql(_)) && is_branch_table(target.table.trim_end_matches('`'));
    let has_routine = !args.no_enqueue_function && !is_mysql_branch;
    if has_routine {
        scripts.push(extras.enqueue_function_script());
    }
    if let Extras::MySql(store) = extras {
        if args.portable {
            scripts.insert(0, store.foreign_table_check_sql());
        } else if has_routine {
            diagnostic(
                "note",
                "if your migration tool does not support DELIMITER, add --portable or --no-enqueue-function",
            );
        }
        if schema.payload != Some(Layout::Binary) {
            diagnostic("note", JSON_LAYOUT_NOTE);
        }
    }
    Ok(scripts.join("\n"))
}

async fn check(target: &Target, additions: &[String], branches: Option<&Wanted>) -> Result<(), Failure> {
    let admin = target.open_unchecked()?.admin;
    let mut pending = admin.pending_migrations().await?;
    target.settings.schema.retain_selected(&mut pending);
    let mut lines = describe("pending", &pending);
    lines.extend(missing_additions(&*admin, additions).await?.iter().map(|name| format!("pending {name}")));
    if let Some(branches) = branches {
        lines.extend(branches.pending(target, "pending:").await?);
    }
    report(&lines)?;
    if lines.is_empty() { Ok(()) } else { Err(Failure::silent()) }
}

async fn dry_run(target: &Target, args: &Args, branches: Option<&Wanted>) -> Result<(), Failure> {
    let mut lines = plan::preview(target, &args.additions(), &args.schema).await?;
    if let Some(branches) = branches {
        if let Ok(database) = target.open_unchecked() {
            branches::check_leftovers(&database).await?;
            branches.note_first_branches(&database).await;
        }
        lines.extend(branches.pending(target, "would create").await?);
        lines.extend(branches.inherited(target).await?);
    }
    if lines.is_empty() {
        report(&lines)?;
    }
    // Unlike `report`, this never joins lines: a change can be long, and contain commas.
    Ok(lines.iter().try_for_each(|line| print_line(outbox_prefix() + &sanitize(line)))?)
}

async fn migrate(target: &Target, args: &Args, branches: Option<&Wanted>) -> Result<(), Failure> {
    let schema = &target.settings.schema;
    let database = target.open_or_create()?;
    plan::check_engine(&database, schema).await?;
    if !schema.inbox_only {
        branches::check_leftovers(&database).await?;
        print_adoption_changes(&target.table, &plan::adoption_changes(&database).await?);
    }
    let automatic = if schema.inbox_only { Vec::new() } else { AUTOMATIC.map(str::to_owned).to_vec() };
    // Migrating also applies these, after which `add` could not detect that they were missing.
    let missing = missing_additions(&*database.admin, &automatic).await?;
    let needs_update = !schema.inbox_only && plan::needs_update(plan::routine_state(&database).await?);
    let applied = match &database.extras {
        Some(extras) if schema.inbox_only => extras.migrate_inbox().await?,
        _ => database.admin.migrate().await?,
    };
    let mut lines = describe("applied", &applied);
    // Only the outbox's own table is changed here. The branches inherit the additions in the next step.
    lines.extend(add(database.branches.outbox(), &args.additions(), &missing).await?);
    if let Some(branches) = branches {
        lines.extend(branches.apply(&database).await?);
    }
    if lines.is_empty() && !schema.inbox_only {
        lines.extend(plan::warn_of_missing_tables(&database).await);
    }
    report(&lines)?;
    if !schema.inbox_only {
        database.print_warnings().await;
        report_additions(&database, &missing, applied.is_empty()).await;
    }
    if needs_update {
        report_update(&database).await?;
    }
    if plan::creates_outbox(&applied) {
        Ok(())
    } else {
        plan::check_existing(&database, schema, &args.schema).await
    }
}

/// Reports whether an outdated enqueue routine was updated. The old routine works, so a failed update is only a
/// warning.
async fn report_update(database: &Database) -> Result<(), Failure> {
    if plan::needs_update(plan::routine_state(database).await?) {
        warn(
            "the enqueue routine works, but could not be updated; run `posthaste migrate` as its owner, with \
             CREATE on its schema and USAGE on information_schema",
        );
    } else {
        diagnostic("note", "the enqueue routine is now updated");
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
            Err(error) if error.kind() == ErrorKind::NotMigrated => warn(&error.to_string()),
            Err(error) => warn(&format!("{error}. The tables are ready; {impact}")),
        }
    }
    if let Some(Extras::MySql(store)) = &database.extras
        && store.rewrites_payloads().await.unwrap_or_default()
    {
        diagnostic("note", JSON_LAYOUT_NOTE);
    }
}

/// Prints the changes that adopting an existing table will make.
fn print_adoption_changes(table: &str, changes: &[String]) {
    if changes.is_empty() {
        return;
    }
    note(&format!("adopting the existing table {table}, online where the server supports it:"));
    for change in changes {
        note(&format!("  {change}"));
    }
}

/// Applies additions and returns a line for each one that was missing.
async fn add(admin: &dyn Admin, additions: &[String], missing: &[String]) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for name in additions {
        if name == Addition::SEQUENCE && admin.additions().await?.contains(&Addition::new(name, false)) {
            note(&format!("adding a sequence {SEQUENCE_IMPACT}"));
        }
        if admin.apply_addition(name).await? || missing.contains(name) {
            lines.push(format!("added {name}"));
        }
    }
    Ok(lines)
}

fn report(lines: &[String]) -> std::io::Result<()> {
    let prefix = outbox_prefix();
    let text = lines.join(if prefix.is_empty() { "\n" } else { ", " });
    print_line(prefix + if lines.is_empty() { "up to date" } else { &text })
}
