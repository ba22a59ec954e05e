//! Builds the jobs of one outbox.

use std::sync::Arc;

use posthaste::Waker;

use crate::connection::Target;
use crate::lease::Leaser;
use crate::maintenance::partitions::Partitions;
use crate::maintenance::{Maintenance, Warnings};
use crate::ops::dead_letters::DeadLetters;
use crate::ops::destinations::Destinations;
use crate::ops::inspect::Inspector;
use crate::ops::repair::Repairer;
use crate::ops::search::Searcher;
use crate::ops::stats::Statistics;
use crate::options::PostgresOptions;
use crate::read::Reader;
use crate::schema::additions::Additions;
use crate::schema::{MigrationLock, RowSecurity, Schema, Sequence};
use crate::settle::Settler;
use crate::table::Table;
use crate::wake::{IdleFlag, Listener, Notifier};

pub(crate) struct Jobs {
    pub(super) table: Arc<Table>,
    pub(super) schema: Arc<Schema>,
    pub(super) additions: Additions,
    pub(super) row_security: Arc<RowSecurity>,
    pub(super) sequence: Arc<Sequence>,
    pub(super) leaser: Leaser,
    pub(crate) reader: Reader,
    pub(super) settler: Settler,
    pub(super) notifier: Notifier,
    pub(super) maintenance: Maintenance,
    pub(super) partitions: Partitions,
    pub(super) warnings: Arc<Warnings>,
    pub(super) statistics: Statistics,
    pub(super) inspector: Inspector,
    pub(super) searcher: Searcher,
    pub(super) repairer: Arc<Repairer>,
    pub(super) dead_letters: DeadLetters,
    pub(super) destinations: Destinations,
}

impl Jobs {
    pub(super) fn new(
        table: Table,
        options: &Arc<PostgresOptions>,
        listen_target: Target,
        waker: &Waker,
        search_path_warning: Option<String>,
    ) -> Self {
        let table = Arc::new(table);
        let lock = MigrationLock::new(table.name(), options.migration_timeout);
        let row_security = Arc::new(RowSecurity::new(table.name()));
        let sequence = Arc::new(Sequence::new(table.clone()));
        let schema = Arc::new(Schema::new(table.clone(), options.clone(), lock, row_security.clone()));
        let idle_flag = Arc::new(IdleFlag::new(table.clone()));
        let listener = Listener::new(
            table.clone(),
            idle_flag.clone(),
            listen_target,
            options.connect_timeout,
            waker.clone(),
        );
        let reader = Reader::new(table.clone(), sequence.clone());
        let warnings =
            Arc::new(Warnings::new(table.clone(), schema.clone(), sequence.clone(), search_path_warning));
        let repairer = Arc::new(Repairer::new(table.clone(), waker.clone()));
        Self {
            additions: Additions::new(table.clone(), schema.clone(), lock),
            leaser: Leaser::new(table.clone(), row_security.clone(), idle_flag.clone()),
            settler: Settler::new(table.clone(), reader.ctids().clone()),
            notifier: Notifier::new(options.wake, idle_flag.clone(), listener),
            maintenance: Maintenance::new(table.clone(), idle_flag, warnings.clone()),
            partitions: Partitions::new(table.clone(), options.migration_timeout),
            statistics: Statistics::new(table.clone(), row_security.clone(), sequence.clone()),
            inspector: Inspector::new(table.clone()),
            searcher: Searcher::new(table.clone()),
            dead_letters: DeadLetters::new(table.clone(), repairer.clone()),
            destinations: Destinations::new(table.clone()),
            table,
            schema,
            row_security,
            sequence,
            reader,
            warnings,
            repairer,
        }
    }
}
