//! The schema versions of the PostgreSQL and MySQL stores, and the checks before a schema change.

use crate::{Addition, Admin, Error, ErrorKind};

/// The migration that creates the outbox.
pub const OUTBOX: i64 = 1;
/// The migration that creates the inbox.
pub const INBOX: i64 = 2;
/// The migration that adds destinations.
pub const DESTINATIONS: i64 = 3;
/// The newest migration that this program supports.
pub const NEWEST: i64 = DESTINATIONS;
/// Every migration.
pub const ALL_VERSIONS: [i64; 3] = [OUTBOX, INBOX, DESTINATIONS];

/// The operation that errors name while additions are inspected.
pub const LISTING: &str = "listing schema additions";

/// Checks the newest applied migration.
///
/// # Errors
/// [`ErrorKind::SchemaTooNew`] if this program does not support it.
pub fn check_version(version: i64) -> Result<(), Error> {
    if version <= NEWEST {
        return Ok(());
    }
    let text = format!(
        "the tables have schema version {version}, but this program supports versions up to {NEWEST}; upgrade it"
    );
    Err(Error::new(ErrorKind::SchemaTooNew, text))
}

/// Checks that an addition can be applied.
///
/// # Errors
/// If it is not `offered`, or migrations are pending.
pub async fn check_addition(store: &dyn Admin, name: &str, offered: &[&str]) -> Result<(), Error> {
    if !offered.contains(&name) {
        return Err(Addition::unknown(name, offered));
    }
    if !store.pending_migrations().await?.is_empty() {
        return Err(Error::new(ErrorKind::NotMigrated, "migrations are pending; run `posthaste migrate`"));
    }
    Ok(())
}

/// The error for a user's own routine that has the name of the enqueue routine.
pub fn foreign_routine(name: &str) -> Error {
    let text =
        format!("{name} exists and was not created by posthaste; rename it, then run `posthaste migrate`");
    Error::new(ErrorKind::ForeignTable, text)
}
