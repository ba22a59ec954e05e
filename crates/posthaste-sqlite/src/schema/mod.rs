//! The schema: what it should be, what it is, and how to get there.

use posthaste::{Error, ErrorKind, Migration};
use rusqlite::Connection;

use crate::database::{Database, prepare};
use crate::sql::Sql;
use crate::{error, health};
use posthaste::dialect::{RESTORE_MIGRATION, SqliteTable as TableName, missing_rows};

/// The version that this crate works with.
pub(crate) const VERSION: i64 = posthaste::dialect::SQLITE_SCHEMA;

const FIRST: i64 = 1;

const MIGRATIONS: &[(i64, &str, &str)] = &[
    (FIRST, "create outbox", include_str!("../../migrations/0001_create_outbox.sql")),
    (2, "inbox", include_str!("../../migrations/0002_inbox.sql")),
    (VERSION, "destinations", include_str!("../../migrations/0003_destinations.sql")),
];

/// The names beside the outbox itself that the migrations take.
const SUFFIXES: &[&str] =
    &["migrations", "id", "ready", "waiting", "held", "dead", "key", "relay", "lane", "inbox", "destination"];

/// All migrations, with the table's name filled in.
pub(crate) fn migrations(table: &TableName) -> Vec<Migration> {
    let migration = |&(version, name, sql): &(i64, &str, &str)| Migration {
        version,
        name: name.to_owned(),
        sql: table.fill_names(sql),
    };
    MIGRATIONS.iter().map(migration).collect()
}

/// Says whether this crate can work with the schema.
pub(crate) fn check(connection: &Connection, sql: &Sql) -> Result<(), Error> {
    match version(connection, sql)? {
        Some(VERSION) => Ok(()),
        Some(recorded) if recorded < present(connection, sql)? => Err(missing_rows(sql.table.as_str())),
        Some(_) => Err(not_migrated(sql, "is older than this version needs")),
        None => Err(not_migrated(sql, "does not exist")),
    }
}

/// The migrations that are not applied yet.
pub(crate) fn pending(connection: &Connection, sql: &Sql) -> Result<Vec<Migration>, Error> {
    // Read before the history, so that a concurrent migration is not mistaken for a lost one.
    let present = present(connection, sql)?;
    let Some(recorded) = version(connection, sql)? else { return Ok(migrations(&sql.table)) };
    let unrecorded = migrations(&sql.table).into_iter().filter(|migration| migration.version > recorded);
    let (lost, mut pending): (Vec<_>, Vec<_>) =
        unrecorded.partition(|migration| migration.version <= present);
    if !lost.is_empty() {
        let rows: Vec<_> = lost.iter().map(|it| format!("({}, '{}')", it.version, it.name)).collect();
        let insert = sql.table.fill_names("INSERT INTO main.{outbox_migrations} (version, name) VALUES ");
        let (name, sql) = (RESTORE_MIGRATION.to_owned(), format!("{insert}{};", rows.join(", ")));
        pending.push(Migration { version: VERSION, name, sql });
    }
    Ok(pending)
}

/// The last migration whose tables exist, whatever the history says: a database cleaner may have emptied it.
fn present(connection: &Connection, sql: &Sql) -> Result<i64, Error> {
    let mut version = 0;
    for (suffix, column) in [("lane", "token"), ("inbox", "seen_at"), ("lane", "destination")] {
        let exists = prepare(connection, &sql.has_column)
            .and_then(|mut statement| statement.exists([sql.table.derived(suffix).as_str(), column]));
        if !exists.map_err(|source| error::map("checking the schema", source))? {
            break;
        }
        version += 1;
    }
    Ok(version)
}

/// Brings the schema up to date, in one transaction.
pub(crate) fn migrate(database: &mut Database) -> Result<Vec<Migration>, Error> {
    if pending(database.connection(), database.sql())?.is_empty() {
        if let Err(error) = health::add(database) {
            tracing::warn!(%error, "relay-health was not added; relays work without it");
        }
        return Ok(Vec::new());
    }
    database.watch().no_time_limit();
    database.use_write_ahead_log();
    database.exclusively("migrating", |transaction, sql| {
        // Others may have been at it meanwhile.
        let pending = pending(transaction, sql)?;
        if pending.first().is_some_and(|first| first.version == FIRST) {
            refuse_taken_names(transaction, sql)?;
        }
        for migration in &pending {
            transaction.execute_batch(&migration.sql).map_err(|source| error::map("migrating", source))?;
        }
        health::add_in(transaction, sql)?;
        Ok(pending)
    })
}

/// Replaces an error that comes from a missing table by one that says so.
pub(crate) fn explain(connection: &Connection, sql: &Sql, error: Error) -> Error {
    if !error::is_about_the_schema(&error) {
        return error;
    }
    if let Err(reason) = check(connection, sql) {
        return reason;
    }
    match find(connection, sql, sql.table.as_str()) {
        Ok(None) => not_migrated(sql, "does not exist any more, although its side tables do"),
        _ => error,
    }
}

/// The version of the schema, or `None` where there is none.
fn version(connection: &Connection, sql: &Sql) -> Result<Option<i64>, Error> {
    match ask_version(connection, sql) {
        Err(error) if error::is_about_the_schema(&error) => {}
        answer => return answer.map(Some),
    }
    for name in [sql.table.derived("migrations"), sql.table.as_str().to_owned()] {
        if find(connection, sql, &name)?.is_some() {
            // Somebody may have migrated it between the two looks.
            return match ask_version(connection, sql) {
                Err(error) if error::is_about_the_schema(&error) => Err(foreign(&name)),
                answer => answer.map(Some),
            };
        }
    }
    Ok(None)
}

fn ask_version(connection: &Connection, sql: &Sql) -> Result<i64, Error> {
    let asked = prepare(connection, &sql.version)
        .and_then(|mut statement| statement.query_row([], |row| row.get::<_, Option<i64>>(0)));
    match asked.map_err(|source| error::map("checking the schema", source))? {
        Some(version) if version > VERSION => Err(Error::new(
            ErrorKind::SchemaTooNew,
            format!(
                "the schema of {:?} has version {version}, but this program supports {VERSION}: upgrade this \
                 program",
                sql.table.as_str()
            ),
        )),
        Some(version) => Ok(version),
        None if present(connection, sql)? > 0 => Ok(0),
        None => Err(foreign(&sql.table.derived("migrations"))),
    }
}

fn refuse_taken_names(connection: &Connection, sql: &Sql) -> Result<(), Error> {
    for suffix in SUFFIXES {
        let name = sql.table.derived(suffix);
        if find(connection, sql, &name)?.is_some() {
            return Err(foreign(&name));
        }
    }
    Ok(())
}

/// The table or index of a name, if there is one.
pub(crate) fn find(connection: &Connection, sql: &Sql, name: &str) -> Result<Option<String>, Error> {
    let found = prepare(connection, &sql.tables).and_then(|mut statement| {
        let mut rows = statement.query([name])?;
        rows.next()?.map(|row| row.get(0)).transpose()
    });
    found.map_err(|source| error::map("checking the schema", source))
}

fn foreign(name: &str) -> Error {
    let text =
        format!("{name:?} exists, but it is not part of a Posthaste outbox; choose another table name");
    Error::new(ErrorKind::ForeignTable, text)
}

fn not_migrated(sql: &Sql, what: &str) -> Error {
    let text = format!("the outbox {:?} {what}; run `posthaste migrate`", sql.table.as_str());
    Error::new(ErrorKind::NotMigrated, text)
}
