//! The released migrations.

use posthaste::Migration;
use posthaste::dialect::{SQLITE_SCHEMA, SqliteTable};

pub(super) const FIRST_VERSION: i64 = 1;

const MIGRATIONS: &[(i64, &str, &str)] = &[
    (FIRST_VERSION, "create outbox", include_str!("../../migrations/0001_create_outbox.sql")),
    (2, "inbox", include_str!("../../migrations/0002_inbox.sql")),
    (SQLITE_SCHEMA, "destinations", include_str!("../../migrations/0003_destinations.sql")),
];

/// The suffixes of the side tables and indexes that the migrations create.
pub(super) const SUFFIXES: &[&str] =
    &["migrations", "id", "ready", "waiting", "held", "dead", "key", "relay", "lane", "inbox", "destination"];

/// All migrations, with the table name filled in.
pub(crate) fn migrations(table: &SqliteTable) -> Vec<Migration> {
    let migration = |&(version, name, sql): &(i64, &str, &str)| Migration {
        version,
        name: name.to_owned(),
        sql: table.fill_names(sql),
    };
    MIGRATIONS.iter().map(migration).collect()
}
