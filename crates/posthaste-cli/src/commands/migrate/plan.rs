//! What a migration has to do. Nothing here changes the database.

use posthaste::dialect::checks::Routine;
use posthaste::internal::schema::{OUTBOX, foreign_routine};
use posthaste::{Addition, Admin, DiagnoseOptions, Migration, Severity};
use posthaste_sqlite::SqliteOptions;

use crate::database::{Database, DatabaseUrl, Extras, SchemaArgs, Target, sqlite_store};
use crate::failure::{Failure, note, warn};

/// The additions that `migrate` applies without being asked, and that `--print` can print.
pub(super) const AUTOMATIC: [&str; 2] = [Addition::RELAY_HEALTH, Addition::ENQUEUE_FUNCTION];

pub(super) const SEQUENCE_IMPACT: &str =
    "locks and copies the table; producers and relays wait until it is done";

/// The name of the migration that creates the outbox.
const OUTBOX_MIGRATION: &str = "outbox";

/// One line for each change that `migrate` would make. It fails where the migration is known to be refused.
pub(super) async fn preview(
    target: &Target,
    additions: &[String],
    options: &SchemaArgs,
) -> Result<Vec<String>, Failure> {
    if let DatabaseUrl::Sqlite(path) = DatabaseUrl::parse(target.require_url()?)? {
        target.check()?;
        let store = sqlite_store(&path, SqliteOptions::default().table(&target.table).create(false), None)?;
        let pending = store.pending_migrations().await?;
        if !path.exists() {
            let mut lines = vec![format!("would create the file {}", path.display())];
            lines.extend(describe("would apply", &pending));
            let names =
                with_automatic(additions).into_iter().filter(|name| name != Addition::ENQUEUE_FUNCTION);
            lines.extend(names.map(|name| format!("would add {name}")));
            return Ok(lines);
        }
        if pending.first().is_some_and(|first| first.version == OUTBOX) {
            store.check_names_are_free().await?;
        }
    }
    let database = target.open_unchecked()?;
    let schema = &target.settings.schema;
    check_engine(&database, schema).await?;
    let mut pending = database.admin.pending_migrations().await?;
    schema.retain_selected(&mut pending);
    let mut lines = describe("would apply", &pending);
    if schema.inbox_only {
        return Ok(lines);
    }
    let changes = adoption_changes(&database).await?;
    let is_new = creates_outbox(&pending) && changes.is_empty();
    match &database.extras {
        _ if !creates_outbox(&pending) => check_existing(&database, schema, options).await?,
        Some(Extras::Postgres(store)) => store.check_names_are_free().await?,
        // This fails if the table to adopt is not partitioned.
        Some(extras) if !is_new && schema.partition.is_some() => _ = extras.partitioned_by().await?,
        _ => {}
    }
    if schema.partition.is_some() && !pending.is_empty() {
        lines.push("would create the first partitions".to_owned());
    }
    lines.extend(changes.iter().map(|change| format!("would alter {}: {change}", target.table)));
    let routine = routine_state(&database).await?;
    for name in missing_additions(&*database.admin, &with_automatic(additions)).await? {
        match name.as_str() {
            Addition::ENQUEUE_FUNCTION if routine == Routine::Foreign => {
                let error = foreign_routine(&format!("{}_enqueue", target.table));
                if additions.contains(&name) {
                    return Err(error.into());
                }
                warn(&error.to_string());
            }
            // A new table is created with a sequence.
            Addition::SEQUENCE if is_new => {}
            Addition::SEQUENCE => lines.push(format!("would add {name} ({SEQUENCE_IMPACT})")),
            _ => lines.push(format!("would add {name}")),
        }
    }
    if needs_update(routine) {
        lines.push(format!("would update {}", Addition::ENQUEUE_FUNCTION));
    }
    Ok(lines)
}

/// Refuses a new outbox on an unsuitable engine. It must precede other queries, whose errors would not name the cause.
pub(super) async fn check_engine(database: &Database, schema: &SchemaArgs) -> Result<(), Failure> {
    match &database.extras {
        Some(extras) if !schema.inbox_only => Ok(extras.check_engine().await?),
        _ => Ok(()),
    }
}

fn with_automatic(additions: &[String]) -> Vec<String> {
    let mut names = [&AUTOMATIC.map(str::to_owned), additions].concat();
    names.sort();
    names.dedup();
    names
}

pub(super) fn creates_outbox(migrations: &[Migration]) -> bool {
    migrations.iter().any(|migration| migration.name == OUTBOX_MIGRATION)
}

pub(super) fn describe(state: &str, migrations: &[Migration]) -> Vec<String> {
    migrations.iter().map(|migration| format!("{state} {}: {}", migration.version, migration.name)).collect()
}

pub(super) async fn missing_additions(admin: &dyn Admin, wanted: &[String]) -> Result<Vec<String>, Failure> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let offered = admin.additions().await?.into_iter();
    let missing = offered.filter(|addition| !addition.applied && wanted.contains(&addition.name));
    Ok(missing.map(|addition| addition.name).collect())
}

/// The changes that adopt an existing table, each with its effect on producers.
pub(super) async fn adoption_changes(database: &Database) -> Result<Vec<String>, Failure> {
    let Some(Extras::MySql(store)) = &database.extras else { return Ok(Vec::new()) };
    let describe = |change: &String| {
        let impact = match change {
            _ if change.ends_with("/* copies the whole table */") => "producers wait until it is done",
            _ if change.starts_with("ADD INDEX") => "reads the whole table",
            _ => "changes no row",
        };
        format!("{change} ({impact})")
    };
    Ok(store.changes_to_adopt().await?.iter().map(describe).collect())
}

/// The state of the enqueue routine. SQLite has none to change.
pub(super) async fn routine_state(database: &Database) -> Result<Routine, Failure> {
    let Some(extras) = &database.extras else { return Ok(Routine::Current) };
    Ok(extras.enqueue_function_state().await?)
}

/// Whether a migration would update an enqueue routine that still works.
pub(super) fn needs_update(state: Routine) -> bool {
    matches!(state, Routine::Outdated | Routine::Moved)
}

/// Warns of a side table that was dropped after its migration. If there is one, returns the result to print.
pub(super) async fn warn_of_missing_tables(database: &Database) -> Option<String> {
    let findings = database.diagnostics.diagnose(&DiagnoseOptions::default()).await;
    let found =
        findings.into_iter().find(|it| it.check == "side_tables" && it.severity == Severity::Error)?;
    warn(&format!("{}; {}", found.message, found.fix?));
    Some("no migration is pending, but the outbox is incomplete".to_owned())
}

/// Compares the settings for a new outbox with one that exists. `options` are those from the command line.
pub(super) async fn check_existing(
    database: &Database,
    schema: &SchemaArgs,
    options: &SchemaArgs,
) -> Result<(), Failure> {
    if let (Some(extras), Some(wanted)) = (&database.extras, schema.partition)
        && extras.partitioned_by().await?.is_some_and(|existing| existing != wanted)
    {
        return Err(Failure::bad_input("the outbox already exists with a different partition period")
            .hint("`posthaste partitions --partition` sets the period of new partitions"));
    }
    if options.lanes.is_some() || options.payload.is_some() {
        note("the outbox already exists; --payload and --lanes apply only when it is created");
    }
    Ok(())
}
