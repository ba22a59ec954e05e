//! Operations that only PostgreSQL and MySQL support.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use posthaste::dialect::ExpiredCopies;
use posthaste::dialect::checks::Routine;
use posthaste::{Error, ErrorKind, Migration};
use posthaste_mysql::{self as mysql, MySqlStore};
use posthaste_postgres::{self as postgres, PartitionReport, PostgresStore};
use tokio::time::{Instant, sleep};

use super::settings::Period;
use crate::durations::OrForever;

/// A store with partitions, a standalone inbox, SQL scripts and other features that SQLite lacks.
pub(crate) enum Extras {
    Postgres(Arc<PostgresStore>),
    MySql(Arc<MySqlStore>),
}

impl Extras {
    /// Fails if the outbox does not exist, and the server's engine cannot keep its guarantees.
    pub(crate) async fn check_engine(&self) -> Result<(), Error> {
        match self {
            Self::Postgres(store) => store.posthaste_check_engine().await,
            Self::MySql(store) => store.posthaste_check_engine().await,
        }
    }

    /// Migrates only the inbox.
    pub(crate) async fn migrate_inbox(&self) -> Result<Vec<Migration>, Error> {
        match self {
            Self::Postgres(store) => store.migrate_inbox().await,
            Self::MySql(store) => store.migrate_inbox().await,
        }
    }

    /// The partition period, or `None` if there is no partition yet.
    pub(crate) async fn partitioned_by(&self) -> Result<Option<Period>, Error> {
        Ok(match self {
            Self::Postgres(store) => store.partitioned_by().await?.map(|period| match period {
                postgres::Partition::Day => Period::Day,
                postgres::Partition::Month => Period::Month,
            }),
            Self::MySql(store) => store.partitioned_by().await?.map(|period| match period {
                mysql::Partition::Day => Period::Day,
                mysql::Partition::Month => Period::Month,
            }),
        })
    }

    /// Creates future partitions and drops expired ones.
    pub(crate) async fn maintain_partitions(
        &self,
        request: &PartitionRequest,
    ) -> Result<(PartitionReport, ExpiredCopies), Error> {
        match self {
            Self::Postgres(store) => maintain_postgres(store, request).await,
            Self::MySql(store) => maintain_mysql(store, request).await,
        }
    }

    /// A repeatable script that applies `relay-health`.
    pub(crate) fn relay_health_script(&self) -> String {
        match self {
            Self::Postgres(store) => store.relay_health_sql(),
            Self::MySql(store) => store.relay_health_sql(),
        }
    }

    /// The state of `<table>_enqueue`. A migration changes it unless it is current or foreign.
    pub(crate) async fn enqueue_function_state(&self) -> Result<Routine, Error> {
        match self {
            Self::Postgres(store) => store.enqueue_function_state().await,
            Self::MySql(store) => store.enqueue_procedure_state().await,
        }
    }

    /// A script for the database's command-line client that creates `<table>_enqueue`.
    pub(crate) fn enqueue_function_script(&self) -> String {
        match self {
            Self::Postgres(store) => store.enqueue_function_sql(),
            Self::MySql(store) => {
                format!("DELIMITER //\n{} //\nDELIMITER ;\n", store.enqueue_procedure_sql())
            }
        }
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

async fn maintain_postgres(
    store: &PostgresStore,
    request: &PartitionRequest,
) -> Result<(PartitionReport, ExpiredCopies), Error> {
    if request.lock_name.is_some() {
        let text = "--lock-name is for MySQL; on PostgreSQL the lock is derived from the table name";
        return Err(Error::new(ErrorKind::InvalidInput, text));
    }
    if request.allow_blocking {
        return Err(Error::new(ErrorKind::InvalidInput, "--allow-blocking is for MySQL; remove it"));
    }
    let mut plan = postgres::PartitionPlan::new(request.period.postgres()).include_dead(request.include_dead);
    plan.lookahead = request.lookahead.unwrap_or(plan.lookahead);
    plan.retention = request.retention.map_or(plan.retention, |retention| retention.0);
    store.maintain_tables(&plan, &AtomicBool::new(false)).await
}

async fn maintain_mysql(
    store: &MySqlStore,
    request: &PartitionRequest,
) -> Result<(PartitionReport, ExpiredCopies), Error> {
    let mut plan = mysql::PartitionPlan::new(request.period.mysql());
    plan.lookahead = request.lookahead.unwrap_or(plan.lookahead);
    plan.retention = request.retention.map_or(plan.retention, |retention| retention.0);
    plan.lock_name.clone_from(&request.lock_name);
    plan.allow_blocking = request.allow_blocking;
    // Wait for another maintainer: its plan may differ from this one.
    let deadline = Instant::now() + Duration::from_mins(1);
    let (mut report, mut copies) = store.maintain_tables(&plan).await?;
    while !report.ours && Instant::now() < deadline {
        sleep(Duration::from_millis(200)).await;
        (report, copies) = store.maintain_tables(&plan).await?;
    }
    let mysql::PartitionReport { ours: lock_acquired, created, dropped, kept, mut postponed } = report;
    if !lock_acquired {
        postponed.push("everything".to_owned());
    }
    Ok((PartitionReport { created, dropped, kept, postponed }, copies))
}
