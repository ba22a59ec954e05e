//! Builds the jobs of one outbox.

use std::sync::Arc;

use posthaste::dialect::MySqlTable;
use posthaste::{Error, Inbox, Outbox, Waker};
use posthaste_connect::pool::check_options;

use crate::connection::{Connections, Target};
use crate::lease::Leaser;
use crate::maintenance::{Maintenance, Partitioner, Warnings};
use crate::ops::{DeadLetters, Destinations, Diagnostics, Inspector, Repairer, Searcher, Statistics};
use crate::options::MySqlOptions;
use crate::read::{LargeJson, Reader};
use crate::schema::{Additions, Catalog, EnqueueProcedure, LaneRows, RelayHealth, Schema};
use crate::settle::Settler;
use crate::table::{OrderCache, Table};

/// The state that the clones of a store share.
pub(super) struct Jobs {
    pub(super) table: Arc<Table>,
    pub(super) waker: Waker,
    pub(super) outbox: Outbox,
    pub(super) inbox: Inbox,
    pub(super) catalog: Arc<Catalog>,
    pub(super) schema: Arc<Schema>,
    pub(super) procedure: Arc<EnqueueProcedure>,
    pub(super) relay_health: Arc<RelayHealth>,
    pub(super) additions: Additions,
    pub(super) leaser: Leaser,
    pub(super) reader: Reader,
    pub(super) settler: Settler,
    pub(super) maintenance: Maintenance,
    pub(super) partitioner: Arc<Partitioner>,
    pub(super) warnings: Arc<Warnings>,
    pub(super) statistics: Statistics,
    pub(super) inspector: Inspector,
    pub(super) searcher: Searcher,
    pub(super) repairer: Arc<Repairer>,
    pub(super) dead_letters: DeadLetters,
    pub(super) destinations: Arc<Destinations>,
    pub(super) diagnostics: Diagnostics,
}

impl Jobs {
    pub(super) fn new(options: MySqlOptions) -> Result<Self, Error> {
        let MySqlOptions { connect_timeout, statement_timeout, migration_timeout, .. } = options;
        check_options(
            options.lanes,
            options.connections,
            [connect_timeout, statement_timeout, migration_timeout],
        )?;
        // The server times out first, so that the connection can be kept.
        let lock_timeout = statement_timeout.mul_f64(0.75);
        let connections = Connections::new(
            Target::parse(&options.url)?,
            options.connections,
            connect_timeout,
            lock_timeout,
        );
        let table = Arc::new(Table::new(
            MySqlTable::parse(&options.table)?,
            Arc::new(connections),
            statement_timeout,
        ));
        let waker = Waker::default();
        let outbox = Outbox::new(&options.table)?.with_rules(options.rules.clone()).with_waker(waker.clone());
        let inbox = Inbox::new(&options.table)?;

        let order = Arc::new(OrderCache::new(&table));
        let catalog = Arc::new(Catalog::new(&table));
        let lane_rows = Arc::new(LaneRows::new(&table));
        let procedure = Arc::new(EnqueueProcedure::new(&table, migration_timeout));
        let relay_health = Arc::new(RelayHealth::new(&table, &catalog, migration_timeout));
        let leaser = Leaser::new(&table, &catalog, &lane_rows);
        let large_json = Arc::new(LargeJson::new(&table));
        let partitioner = Arc::new(Partitioner::new(&table, &catalog, options.partition));
        let warnings = Arc::new(Warnings::new(&table));
        let repairer = Arc::new(Repairer::new(&table, &waker));
        let destinations = Arc::new(Destinations::new(&table));
        let max_payload = options.rules.max_payload_bytes;
        let schema = Arc::new(Schema::new(&table, options, &catalog, &lane_rows, &procedure, &order));
        Ok(Self {
            additions: Additions::new(&table, &schema, &procedure, &relay_health),
            reader: Reader::new(&table, &order, &large_json, leaser.may_share_lanes()),
            settler: Settler::new(&table),
            maintenance: Maintenance::new(&table, &warnings),
            statistics: Statistics::new(&table, &order, &destinations),
            inspector: Inspector::new(&table, &order, &large_json),
            searcher: Searcher::new(&table, &order),
            dead_letters: DeadLetters::new(&table, &repairer),
            diagnostics: Diagnostics::new(&table, &catalog, &procedure, &partitioner, &warnings, max_payload),
            table,
            waker,
            outbox,
            inbox,
            catalog,
            schema,
            procedure,
            relay_health,
            leaser,
            partitioner,
            warnings,
            repairer,
            destinations,
        })
    }
}
