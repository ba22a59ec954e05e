//! Installs the recommended tables when a service starts.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::addition::Addition;
use crate::admin::{Admin, ListFilter, Migration};
use crate::error::{Error, ErrorKind};
use crate::fan_out::Tables;
use crate::internal::backend;
use crate::internal::grants::Role;
use crate::internal::schema::{AUTOMATIC, is_for_branches};
use crate::relay::recommended;
use crate::store_argument::AsAdmin;

/// What [`install`] has done, and what it has left.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Installation {
    /// The migrations that this call has applied.
    pub migrations: Vec<Migration>,
    /// The names of the recommended [additions](Addition) that are still missing. The outbox works without them.
    pub remaining: Vec<String>,
}

impl Installation {
    /// The command that installs what remains, if anything does. It lacks the options that select the outbox.
    pub fn command(&self) -> Option<String> {
        (!self.remaining.is_empty())
            .then(|| format!("posthaste migrate --add {}", self.remaining.join(" --add ")))
    }
}

/// Installs the outbox and the inbox with the search indexes and the history, as the file from `posthaste init` does.
/// `store` is an [`Admin`], or an [`Arc`] of one. It is safe to call at every start, and from several processes.
///
/// A new MySQL outbox gets the binary layout, unless you have called `MySqlOptions::payload`.
///
/// It converts no table, and builds no index on an outbox that has messages. It also leaves an addition that needs more
/// privileges, or that a long transaction blocks. It logs a warning for [what remains](Installation::remaining).
///
/// # Errors
/// As [`Admin::migrate`]. [`ErrorKind::NotMigrated`] for a table of velmie/outbox, which `posthaste migrate` must adopt.
///
/// # Cancel safety
/// Cancelling may leave the installation incomplete. The next call continues it.
pub async fn install(store: &(impl AsAdmin + ?Sized)) -> Result<Installation, Error> {
    run(store.as_admin()).await
}

/// The future is boxed, so that it is compiled once, in this crate.
fn run(outbox: &dyn Admin) -> BoxFuture<'_, Result<Installation, Error>> {
    Box::pin(async move {
        let migrations = migrate(outbox).await?;
        let installer = Installer { outbox, branches: branches(outbox).await? };
        let installation = Installation { migrations, remaining: installer.add_missing().await? };

        if let Some(command) = installation.command() {
            tracing::warn!(
                "the outbox works, but lacks recommended additions; run `{command}` with its --table and its owner's URL"
            );
        }
        if let Some(backend) = backend::of_admin(outbox)
            && backend.changes_payloads().await.unwrap_or_default()
        {
            tracing::warn!("the outbox has MySQL's JSON layout, which rounds numbers; see docs/mysql.md");
        }
        Ok(installation)
    })
}

async fn migrate(outbox: &dyn Admin) -> Result<Vec<Migration>, Error> {
    let is_current = match outbox.pending_migrations().await {
        Ok(pending) => pending.is_empty(),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => has_role(outbox).await,
        // The check takes no lock, so a concurrent migration can make it fail.
        Err(_) => false,
    };
    if is_current {
        return Ok(Vec::new());
    }

    match backend::of_admin(outbox) {
        Some(backend) => backend.migrate_at_startup().await,
        None => outbox.migrate().await,
    }
}

/// Whether the user has a producer's or consumer's grants. It may not read the migrations, but its tables exist.
async fn has_role(outbox: &dyn Admin) -> bool {
    let Some(backend) = backend::of_admin(outbox) else { return false };
    let roles = backend.other_roles().await.unwrap_or_default();
    roles.contains(&Role::Producer) || roles.contains(&Role::Consumer)
}

async fn branches(outbox: &dyn Admin) -> Result<Vec<Arc<dyn Admin>>, Error> {
    let Some(backend) = backend::of_admin(outbox) else { return Ok(Vec::new()) };
    // A producer may not read the list of destinations.
    if backend.paused().await.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        return Ok(Vec::new());
    }

    let tables = Tables::new(backend).readable().await?;
    Ok(tables.into_iter().skip(1).map(|table| table.admin).collect())
}

struct Installer<'a> {
    outbox: &'a dyn Admin,
    branches: Vec<Arc<dyn Admin>>,
}

impl Installer<'_> {
    fn tables(&self) -> Vec<&dyn Admin> {
        std::iter::once(self.outbox).chain(self.branches.iter().map(Arc::as_ref)).collect()
    }

    /// Applies the additions that disturb no producer. Returns the names of the others.
    async fn add_missing(&self) -> Result<Vec<String>, Error> {
        let missing = self.missing().await?;
        if missing.is_empty() {
            return Ok(Vec::new());
        }

        let mut hidden = Vec::new();
        for (table, name) in missing {
            let Err(error) = self.add(table, name).await else { continue };
            tracing::info!(addition = name, %error, "an addition was not applied");
            match error.kind() {
                // The other additions would wait for the same lock.
                ErrorKind::Unavailable => break,
                // MySQL hides these from a user without privileges on them, so they may exist.
                ErrorKind::PermissionDenied if AUTOMATIC.contains(&name) => hidden.push(name),
                _ => {}
            }
        }

        // Another process may have added what this one could not.
        let mut names: Vec<_> = self.missing().await?.into_iter().map(|(_, name)| name.to_owned()).collect();
        names.retain(|name| !hidden.contains(&name.as_str()));
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Each missing addition, with the table that lacks it.
    async fn missing(&self) -> Result<Vec<(&dyn Admin, &'static str)>, Error> {
        let mut missing = Vec::new();
        for (index, table) in self.tables().into_iter().enumerate() {
            let offered = table.additions().await?;
            for name in AUTOMATIC.into_iter().chain(recommended::ADDITIONS) {
                let is_wanted = index == 0 || is_for_branches(name);
                if is_wanted && offered.contains(&Addition::new(name, false)) {
                    missing.push((table, name));
                }
            }
        }
        Ok(missing)
    }

    async fn add(&self, table: &dyn Admin, name: &str) -> Result<(), Error> {
        let is_index = name != Addition::HISTORY && !AUTOMATIC.contains(&name);
        if is_index && self.has_messages().await? {
            return Ok(());
        }
        match backend::of_admin(table) {
            Some(backend) => backend.add_at_startup(name).await,
            None => table.apply_addition(name).await.map(drop),
        }
    }

    async fn has_messages(&self) -> Result<bool, Error> {
        for table in self.tables() {
            if !table.list(&ListFilter { state: None, event_type: None, limit: 1 }).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
