//! Operations that only PostgreSQL and MySQL support.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::{Error, Migration};

use super::settings::Period;
use crate::durations::OrForever;

/// Partitions, a standalone inbox, SQL scripts and other features that SQLite lacks.
#[async_trait]
pub(crate) trait Extras: Send + Sync {
    /// Migrates only the inbox.
    async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error>;

    /// The `ALTER TABLE` clauses that a migration would apply to adopt an existing table.
    async fn changes_to_adopt(&self) -> Result<Vec<String>, Error>;

    /// The partition period, or `None` if there is no partition yet.
    async fn partitioned_by(&self) -> Result<Option<Period>, Error>;

    /// Creates future partitions and drops expired ones.
    async fn maintain_partitions(&self, request: &PartitionRequest) -> Result<PartitionOutcome, Error>;

    /// Whether producers can wake the relay, or `None` if this database has no notifications.
    fn is_listening(&self) -> Option<bool>;

    /// Deletes old messages, under a lock that serializes instances.
    async fn clean_up(&self, request: &CleanupRequest) -> Result<CleanupOutcome, Error>;

    /// A migration's SQL in a form that can be run again.
    fn repeatable_sql(&self, migration: &Migration) -> String {
        migration.sql.clone()
    }

    /// A repeatable script that applies `relay-health`.
    fn relay_health_script(&self) -> String;

    /// A script for the database's command-line client that creates `<table>_enqueue`.
    fn enqueue_function_script(&self) -> String;

    /// Whether the server changes the bytes of payloads.
    async fn rewrites_payloads(&self) -> Result<bool, Error> {
        Ok(false)
    }
}

/// The parameters of partition maintenance. `None` selects the database's default.
#[derive(Debug, Clone)]
pub(crate) struct PartitionRequest {
    pub(crate) period: Period,
    pub(crate) lookahead: Option<Duration>,
    pub(crate) retention: Option<OrForever>,
    pub(crate) include_dead: bool,
    pub(crate) lock_name: Option<String>,
    pub(crate) allow_blocking: bool,
}

/// The result of partition maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PartitionOutcome {
    pub(crate) created: Vec<String>,
    pub(crate) dropped: Vec<String>,
    pub(crate) kept: Vec<String>,
    pub(crate) postponed: Vec<String>,
}

/// The parameters of a cleanup.
#[derive(Debug, Clone)]
pub(crate) struct CleanupRequest {
    pub(crate) retention: Duration,
    pub(crate) limit: usize,
    pub(crate) include_dead: bool,
    pub(crate) lock_name: Option<String>,
}

/// The result of a cleanup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct CleanupOutcome {
    /// False if another instance held the lock.
    pub(crate) lock_acquired: bool,
    pub(crate) processed: u64,
    pub(crate) dead: u64,
    /// Expired messages that another transaction had locked.
    pub(crate) locked: u64,
}
