//! Optional schema objects, which relays do not need: search indexes, the enqueue function, and the columns for
//! relay reports and histories.

pub(crate) mod enqueue_function;
pub(crate) mod history;
mod indexes;
pub(crate) mod relay_health;

use posthaste::internal::schema::check_addition;
use posthaste::{Addition, Admin, Error, ErrorKind};

use self::indexes::INDEXES;
pub(crate) use self::indexes::index_sql;
use super::lock::MigrationLock;
use crate::table::Table;

pub(crate) async fn list(table: &Table) -> Result<Vec<Addition>, Error> {
    let mut additions = Vec::new();
    for index in &INDEXES {
        additions.push(Addition::new(index.addition, indexes::is_applied(table, index).await?));
    }
    additions.push(Addition::new(Addition::ENQUEUE_FUNCTION, enqueue_function::is_applied(table).await?));
    additions.push(Addition::new(Addition::RELAY_HEALTH, relay_health::is_applied(table).await?));
    additions.push(Addition::new(Addition::HISTORY, crate::history::is_installed(table).await?));
    Ok(additions)
}

/// Returns `false` if the addition was already applied.
pub(crate) async fn apply(
    store: &dyn Admin,
    table: &Table,
    lock: MigrationLock,
    name: &str,
) -> Result<bool, Error> {
    let others = [Addition::ENQUEUE_FUNCTION, Addition::RELAY_HEALTH, Addition::HISTORY];
    check_addition(store, name, &[&INDEXES.map(|index| index.addition)[..], &others].concat()).await?;
    match INDEXES.iter().find(|index| index.addition == name) {
        Some(index) => indexes::apply(table, index).await,
        None if name == Addition::RELAY_HEALTH => relay_health::apply(table).await?,
        None if name == Addition::HISTORY => history::apply(table).await,
        None => enqueue_function::apply(table, lock).await,
    }
}

/// As [`apply`], but without a concurrent index build, which would wait for every older transaction in the database.
pub(crate) async fn apply_at_startup(
    store: &dyn Admin,
    table: &Table,
    lock: MigrationLock,
    name: &str,
) -> Result<(), Error> {
    match INDEXES.iter().find(|index| index.addition == name) {
        Some(index) => indexes::apply_if_empty(table, index).await,
        None => apply(store, table, lock, name).await.map(drop),
    }
}

/// Applies the additions that follow every migration. If the server rejects one, that is only logged.
pub(crate) async fn apply_defaults(table: &Table, lock: MigrationLock) -> Result<(), Error> {
    if let Err(error) = enqueue_function::apply(table, lock).await {
        if error.kind() == ErrorKind::Unavailable {
            return Err(error);
        }
        tracing::warn!(%error, "the enqueue function was not installed; only SQL producers use it");
    }
    if let Err(error) = relay_health::apply(table).await? {
        tracing::warn!(%error, "relay-health was not added; relays work without it");
    }
    Ok(())
}
