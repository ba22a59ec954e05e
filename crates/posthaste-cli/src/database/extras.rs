//! What not every kind of database has.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::{Error, Migration};

use super::Period;

/// What not every kind of database has: partitions, an inbox without an outbox, and more.
#[async_trait]
pub(crate) trait Extras: Send + Sync {
    /// Brings the inbox alone up to date.
    async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error>;

    /// What a migration would change about a table that somebody else made, as parts of `ALTER TABLE`.
    async fn changes_to_adopt(&self) -> Result<Vec<String>, Error>;

    /// How long the partitions are; `None` where there is none yet.
    async fn partitioned_by(&self) -> Result<Option<Period>, Error>;

    /// Makes partitions ahead, and drops old ones.
    async fn maintain_partitions(&self, request: &PartitionRequest) -> Result<PartitionOutcome, Error>;

    /// Whether producers can wake the relay; `None` where it polls in any case.
    fn is_listening(&self) -> Option<bool>;

    /// Deletes old messages under a lock by which one instance works at a time.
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

/// What is to be done about partitions; what is `None` is for the database to choose.
#[derive(Debug, Clone)]
pub(crate) struct PartitionRequest {
    pub(crate) period: Period,
    pub(crate) lookahead: Option<Duration>,
    pub(crate) retention: Option<Retention>,
    pub(crate) include_dead: bool,
    pub(crate) lock_name: Option<String>,
    pub(crate) allow_blocking: bool,
}

/// How long something is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    For(Duration),
    Forever,
}

impl Retention {
    /// The time; `None`: for ever.
    pub(crate) fn duration(self) -> Option<Duration> {
        match self {
            Self::For(duration) => Some(duration),
            Self::Forever => None,
        }
    }
}

/// What was done about partitions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PartitionOutcome {
    pub(crate) created: Vec<String>,
    pub(crate) dropped: Vec<String>,
    pub(crate) kept: Vec<String>,
    pub(crate) postponed: Vec<String>,
}

/// What is to be deleted.
#[derive(Debug, Clone)]
pub(crate) struct CleanupRequest {
    pub(crate) retention: Duration,
    pub(crate) limit: usize,
    pub(crate) include_dead: bool,
    pub(crate) lock_name: Option<String>,
}

/// What was deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct CleanupOutcome {
    /// Whether it was our turn.
    pub(crate) lock_acquired: bool,
    pub(crate) processed: u64,
    pub(crate) dead: u64,
    /// Expired messages that another transaction had locked.
    pub(crate) locked: u64,
}
