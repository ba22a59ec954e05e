//! Advisory locks that prevent concurrent maintenance runs.

use std::time::Duration;

use posthaste::{Error, ErrorKind};

use crate::connection::{Session, first};
use crate::error::Failure;
use crate::table::value::text;

pub(super) fn check_lock_name(name: &str) -> Result<(), Error> {
    if (1..=64).contains(&name.chars().count()) {
        return Ok(());
    }
    let text = format!("the lock name has {} characters; it must have 1 to 64", name.chars().count());
    Err(Error::new(ErrorKind::InvalidInput, text))
}

/// Tries to take a lock that lasts until the connection closes. Returns `false` if another session holds it.
pub(super) async fn take_lock(session: &mut Session, name: &str) -> Result<bool, Failure> {
    let lock = format!("SELECT GET_LOCK({}, 0) AS locked", text(name).as_sql());
    Ok(first::<Option<i64>>(&session.rows(&lock).await?, "locked")? == Some(1))
}

/// Releases the lock and closes the session. Closing alone releases it a moment later, so the next call could find it
/// taken.
pub(super) async fn release_lock(mut session: Session, name: &str) {
    let release = format!("DO RELEASE_LOCK({})", text(name).as_sql());
    // If this fails, the lock ends with the connection.
    let _ = tokio::time::timeout(Duration::from_secs(5), session.query(&release)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_names_have_1_to_64_characters() {
        assert!(check_lock_name("").is_err() && check_lock_name(&"x".repeat(65)).is_err());
        assert!(check_lock_name(&"ü".repeat(64)).is_ok());
    }
}
