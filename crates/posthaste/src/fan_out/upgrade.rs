//! Gives an outbox and its branches what a relay needs beyond their migrations.

use std::sync::Arc;

use super::tables::Tables;
use crate::error::{Error, ErrorKind};
use crate::internal::backend::Backend;
use crate::internal::relay_health::add_if_missing;

/// Adds `relay-health` to an outbox and to the branches that this user can read, where it is missing.
///
/// # Errors
/// As [`Admin::apply_addition`](crate::Admin::apply_addition).
pub async fn add_relay_health(outbox: Arc<dyn Backend>) -> Result<(), Error> {
    if let Err(error) = outbox.paused().await {
        return match error.kind() {
            // A producer may not read the list of destinations, and `doctor` reports a list that was dropped.
            ErrorKind::PermissionDenied | ErrorKind::NotMigrated => add_if_missing(&*outbox).await,
            _ => Err(error),
        };
    }

    for table in Tables::new(outbox).readable().await? {
        table.named(add_if_missing(&*table.admin).await)?;
    }
    Ok(())
}
