//! The addition `relay-health`, without which a relay does not run.
//!
//! It is not a migration, because producers, operators and older relays work on a table that lacks it.

use super::backend;
use crate::{Addition, Admin, Error, ErrorKind, Leases};

/// What is wrong with a table that lacks the addition.
pub const MISSING: &str = "the addition relay-health is missing, and a relay does not run without it";

/// Whether a table is known to lack the addition.
///
/// # Errors
/// The store's error.
pub async fn is_missing(table: &dyn Admin) -> Result<bool, Error> {
    match backend::of_admin(table) {
        Some(backend) => backend.lacks_relay_health().await,
        None => Ok(false),
    }
}

/// Checks that a table has the addition.
///
/// # Errors
/// [`ErrorKind::NotMigrated`] with the command that adds it, or the store's error.
pub async fn check(table: &dyn Admin) -> Result<(), Error> {
    if is_missing(table).await? { Err(Error::needs_migration(MISSING)) } else { Ok(()) }
}

/// Names the addition in the error of a lease renewal, if its absence is the cause.
///
/// # Errors
/// If the renewal has failed.
pub async fn explain(table: &dyn Admin, renewed: Result<Leases, Error>) -> Result<Leases, Error> {
    if renewed.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotMigrated)
        && is_missing(table).await.unwrap_or_default()
    {
        return Err(Error::needs_migration(MISSING));
    }
    renewed
}

/// Adds the addition to one table, unless it has it or hides it from this user.
///
/// # Errors
/// As [`Admin::apply_addition`].
pub async fn add_if_missing(table: &dyn Admin) -> Result<(), Error> {
    if is_missing(table).await? {
        table.apply_addition(Addition::RELAY_HEALTH).await?;
    }
    Ok(())
}
