//! Asks servers where a table is, because URLs with different hosts or users can lead to the same one.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::timeout;

use super::lock::lock;
use super::outbox::{identity, url};
use crate::database::{DatabaseUrl, Extras, Target};
use crate::failure::Failure;

/// A server that takes longer must not delay the outboxes of the others.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A table, as its server describes it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location {
    /// It changes when the server restarts, so that a copy of the data has another one.
    pub(super) server: String,
    /// As in [`Identity`](super::outbox::Identity).
    pub(super) table: String,
}

/// Returns `None` for SQLite, or if the server does not say.
pub(super) async fn locate(target: &Target) -> Option<Location> {
    url(target).filter(|url| !matches!(url, DatabaseUrl::Sqlite(_)))?;
    let extras = target.open_unchecked().ok()?.extras?;
    let asking = async {
        match &extras {
            Extras::Postgres(store) => store.locate().await,
            Extras::MySql(store) => store.locate().await,
        }
    };
    let (server, schema) = timeout(TIMEOUT, asking).await.ok()?.ok()?;
    Some(Location { server, table: identity(target, Some(&schema))?.table })
}

/// The named outboxes that have been opened.
#[derive(Debug, Default)]
pub(super) struct Owners {
    by_location: Mutex<BTreeMap<Location, String>>,
    /// The owner of the table that a name and its URL have led to. This outlasts a restart of the server.
    duplicates: Mutex<BTreeMap<(String, Option<String>), String>>,
}

impl Owners {
    /// Gives a table to the first name that asks for it.
    pub(super) async fn claim(&self, name: &str, target: &Target) -> Result<(), Failure> {
        let key = (name.to_owned(), target.url.clone());
        let known = lock(&self.duplicates).get(&key).cloned();
        let owner = match known {
            Some(owner) => owner,
            None => match locate(target).await {
                Some(location) => {
                    lock(&self.by_location).entry(location).or_insert_with(|| name.to_owned()).clone()
                }
                None => return Ok(()),
            },
        };
        if owner == name {
            return Ok(());
        }
        let text = format!("the outboxes {owner} and {name} are the same table, {:?}", target.table);
        lock(&self.duplicates).insert(key, owner);
        Err(Failure::bad_input(text).hint("give one of them another `table` or `url`, or remove it"))
    }
}
