//! Builds the jobs of one outbox.

use std::sync::Arc;

use posthaste::dialect::MySqlTable;
use posthaste::internal::maintenance::Maintenance;
use posthaste::{Error, Inbox, Outbox, Waker};
use posthaste_connect::pool::check_options;

use crate::connection::{Connections, Target};
use crate::lease::Leaser;
use crate::maintenance::{Deleter, Warnings};
use crate::ops::repair::Repairer;
use crate::options::MySqlOptions;
use crate::read::{LargeJson, Reader};
use crate::schema::{Catalog, LaneRows, Schema};
use crate::settle::Settler;
use crate::table::{OrderCache, Table};

/// The state that the clones of a store share.
pub(super) struct Jobs {
    pub(super) table: Arc<Table>,
    pub(super) waker: Waker,
    pub(super) outbox: Outbox,
    pub(super) inbox: Inbox,
    pub(super) catalog: Arc<Catalog>,
    pub(super) schema: Schema,
    pub(super) options: MySqlOptions,
    pub(super) order: Arc<OrderCache>,
    pub(super) large_json: Arc<LargeJson>,
    pub(super) leaser: Leaser,
    pub(super) reader: Reader,
    pub(super) settler: Settler,
    pub(super) maintenance: Maintenance<Deleter>,
    pub(super) warnings: Arc<Warnings>,
    pub(super) repairer: Repairer,
}

impl Jobs {
    pub(super) fn new(options: MySqlOptions) -> Result<Self, Error> {
        let MySqlOptions { connect_timeout, statement_timeout, migration_timeout, .. } = options;
        let timeouts = [connect_timeout, statement_timeout, migration_timeout];
        check_options(options.lanes, options.connections, timeouts)?;
        // The server times out first, so that the connection can be kept.
        let lock_timeout = statement_timeout.mul_f64(0.75);
        let (target, name) = (Target::parse(&options.url)?, MySqlTable::parse(&options.table)?);
        let connections = Connections::new(target, options.connections, connect_timeout, lock_timeout);
        let table = Arc::new(Table::new(name, Arc::new(connections), statement_timeout));
        let waker = Waker::default();
        let outbox = Outbox::new(&options.table)?.with_rules(options.rules.clone()).with_waker(waker.clone());
        let inbox = Inbox::new(&options.table)?;

        let order = Arc::new(OrderCache::new(&table));
        let catalog = Arc::new(Catalog::new(&table));
        let lane_rows = Arc::new(LaneRows::new(&table));
        let leaser = Leaser::new(&table, &catalog, &lane_rows);
        let large_json = Arc::new(LargeJson::new(&table));
        let warnings = Arc::new(Warnings::new(&table));
        Ok(Self {
            reader: Reader::new(&table, &order, &large_json, leaser.may_share_lanes()),
            settler: Settler::new(&table),
            maintenance: Maintenance::new(Deleter::new(&table, &warnings)),
            repairer: Repairer::new(&table, &waker),
            schema: Schema::new(&table, options.clone(), &catalog, &lane_rows, &order),
            table,
            waker,
            outbox,
            inbox,
            catalog,
            options,
            order,
            large_json,
            leaser,
            warnings,
        })
    }
}
